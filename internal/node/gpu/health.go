package gpu

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
)

// Policy configures how often GPUs are probed, and when an unhealthy GPU returns to service.
type Policy struct {
	// Poll is the probe interval for a GPU whose events are watched. PollUnwatched is the interval for any other GPU.
	Poll, PollUnwatched time.Duration
	// Retry is the delay between a fault and the first probe. It doubles, up to RetryMax, with each failed probe, and
	// with each fault that follows the previous one within RepeatWindow.
	Retry, RetryMax time.Duration
	RepeatWindow    time.Duration
	// ProbesWithoutAction is the number of consecutive successful probes required if the driver cannot report a
	// recovery action. A response alone is weak evidence that the GPU needs no reset. If the driver reports the
	// action, one probe is enough.
	ProbesWithoutAction int
}

// DefaultPolicy returns the policy that the device plugin uses.
func DefaultPolicy() Policy {
	return Policy{
		Poll:                10 * time.Second,
		PollUnwatched:       time.Second,
		Retry:               5 * time.Second,
		RetryMax:            time.Minute,
		RepeatWindow:        time.Hour,
		ProbesWithoutAction: 10,
	}
}

// Status is a GPU and its health.
type Status struct {
	GPU     GPU
	Healthy bool
	// Reason is a sentence for the operator: what happened, and what to do. It
	// is empty for a healthy GPU.
	Reason string
	// Failed means that work running on the GPU cannot continue, or cannot be trusted. An unhealthy GPU that has not
	// failed only stops accepting new work.
	Failed bool
	// Unresponsive means that the last probe timed out. The GPU may still be computing.
	Unresponsive bool
	// Foreign is set by a Monitor that has an Inspector.
	Foreign ForeignUse
}

// Record describes an XID error of one GPU.
type Record struct {
	At    time.Time
	UUID  string
	XID   uint64
	Class Class
	// Cause is the XID that preceded a secondary XID, or 0 if none was seen.
	Cause uint64
}

// scope is the set of GPUs that a fault makes unusable.
type scope int

const (
	scopeGPU scope = iota
	scopeIsland
	scopeNode
)

// fault is a problem that originates in a GPU. Its scope may extend to other GPUs.
type fault struct {
	scope scope
	// ownReason is the Status.Reason for the faulty GPU, and peerReason is the one for the other GPUs in the scope.
	ownReason, peerReason string
	// fromProbe is set if a probe found the fault, so that a later probe may replace it.
	fromProbe bool
	// nonFatal means that work running on the GPU may continue.
	nonFatal bool
}

// gpuState holds the health and probe schedule of one GPU.
type gpuState struct {
	gpu     GPU
	fault   *fault
	watched bool
	// faultedAt is the time of the last fault. repeats counts the earlier faults in the same series, each within
	// Policy.RepeatWindow of the next.
	faultedAt   time.Time
	repeats     int
	retry       time.Duration
	cleanProbes int
	nextProbe   time.Time
	// lastEventAt is the time of the GPU's last event. The results of probes that started earlier are stale.
	lastEventAt time.Time
	// actionChanged is set from an XID 154 until a probe has read the driver's recovery action.
	actionChanged bool
	// listedLinks is how many NVLinks were up when this GPU last caused a new listing.
	listedLinks int
	// unresponsive is set while the last probe has timed out.
	unresponsive bool
	// needsReplacement means that a reset cannot repair the GPU.
	needsReplacement bool
	// eccExpected is set from an XID for a harmless memory error until the next probe. That probe ignores an increase
	// in the ECC error count.
	eccExpected bool
	// memoryErrors and linkRecoveries are the counter values from the last probe. Errors counted before the first
	// probe are ignored.
	memoryErrors, linkRecoveries int64
	lastXID                      Record
}

// Health decides which GPUs of a node are usable. It is a state machine without I/O or a clock. Its owner passes in
// XIDs, probe results and the time, probes the GPUs that are due, and reads the statuses. It is not safe for
// concurrent use.
//
// A fault is stored only on the GPU that caused it. Its effect on other GPUs is derived, so they are usable again as
// soon as that GPU recovers. A GPU stays usable if its neighbor has a fault that does not involve the link between
// them.
type Health struct {
	policy Policy
	states []*gpuState
}

// NewHealth returns a Health in which every GPU is healthy, unwatched and due for a probe.
func NewHealth(gpus []GPU, policy Policy) *Health {
	h := &Health{policy: policy}
	for _, g := range gpus {
		h.states = append(h.states, &gpuState{gpu: g, memoryErrors: Unknown, linkRecoveries: Unknown})
	}
	slices.SortFunc(h.states, func(a, b *gpuState) int { return cmp.Compare(a.gpu.Index, b.gpu.Index) })
	return h
}

// RecordXID applies an XID error, and returns a record for each affected GPU. If uuid is empty or unknown, the error
// applies to all GPUs. Pausing placement for the few seconds until probes clear the healthy GPUs is cheaper than
// starting a gang on a broken one.
func (h *Health) RecordXID(now time.Time, uuid string, xid uint64) []Record {
	var records []Record
	for _, c := range h.lookupOrAll(uuid) {
		c.lastEventAt = now
		r := Record{At: now, UUID: c.gpu.UUID, XID: xid, Class: ClassOf(xid)}
		if r.Class == ClassSecondary && now.Sub(c.lastXID.At) <= secondaryWindow {
			r.Cause = c.lastXID.XID
		} else {
			c.lastXID = r
		}
		records = append(records, r)
		h.apply(now, c, r)
	}
	return records
}

// secondaryWindow is how long after an error a secondary XID is attributed to it.
const secondaryWindow = 10 * time.Second

func (h *Health) apply(now time.Time, c *gpuState, r Record) {
	switch r.Class {
	case ClassApplication, ClassObserve, ClassSecondary:
		// The GPU's health is unchanged. After a memory error, probe immediately in case a row needs remapping.
		if r.XID == xidContainedECC || r.XID == xidRowRemapped {
			c.eccExpected = true
			c.nextProbe = now
		}
	case ClassRecoveryAction:
		c.actionChanged = true
		c.nextProbe = now
	default:
		f := faultOf(c.gpu, r)
		f.nonFatal = ambiguous(r.XID) && (c.fault == nil || c.fault.nonFatal)
		h.fail(now, c, f)
	}
}

// Suspect makes a GPU due for a probe, after an event without an XID. An empty uuid means all GPUs.
func (h *Health) Suspect(now time.Time, uuid string) {
	for _, c := range h.lookupOrAll(uuid) {
		c.lastEventAt = now
		c.nextProbe = now
	}
}

// Watch records which GPUs' events are delivered from now on. All GPUs become due for a probe, because earlier events
// may have been missed.
func (h *Health) Watch(now time.Time, watched func(uuid string) bool) {
	for _, c := range h.states {
		c.watched = watched(c.gpu.UUID)
		c.lastEventAt = now
		c.nextProbe = now
	}
}

// RecordProbe applies the result of a probe that began at started. If an event has arrived since then, the result is
// dropped and the GPU stays due.
func (h *Health) RecordProbe(now, started time.Time, uuid string, p Probe) {
	for _, c := range h.states {
		if c.gpu.UUID != uuid || started.Before(c.lastEventAt) {
			continue
		}
		f := h.diagnose(c, p)
		if p.Err == nil {
			c.needsReplacement = p.RemapFailed
			c.memoryErrors = p.MemoryErrors
			c.linkRecoveries = p.LinkRecoveries
			c.eccExpected = false
		}
		c.actionChanged = false
		c.unresponsive = p.timedOut()
		switch {
		case c.fault == nil && f == nil:
			c.nextProbe = now.Add(h.interval(c))
		case c.fault == nil:
			h.fail(now, c, *f)
		case f == nil:
			h.handleCleanProbe(now, c, p)
		default:
			h.handleFailedProbe(now, c, *f)
		}
	}
}

// diagnose returns the most severe fault in a probe result, or nil. Speed is not considered: a GPU that is hot or
// short of power is slow, but works.
func (h *Health) diagnose(c *gpuState, p Probe) *fault {
	var f fault
	switch {
	case p.timedOut():
		f = faultOfTimeout(c.gpu, p.Err)
		f.nonFatal = c.fault == nil || c.fault.nonFatal
	case p.Err != nil:
		f = faultOfProbeError(c.gpu, p.Err)
	case p.Action > ActionNone:
		f = faultOfAction(c.gpu, p.Action)
	case p.Action == ActionUnknown && c.actionChanged && c.fault == nil:
		f = faultOfUnknownAction(c.gpu)
	case p.RemapFailed:
		f = faultOfFailedRemap(c.gpu)
	case p.RemapPending:
		f = faultOfPendingRemap(c.gpu)
	case p.MIG:
		f = faultOfMIG(c.gpu)
	case increased(c.memoryErrors, p.MemoryErrors) && !c.eccExpected:
		f = faultOfMemoryErrors(c.gpu, p.MemoryErrors)
	case p.Fabric == FabricWaiting && h.needsFabric(c, p), p.Fabric > FabricWaiting:
		f = faultOfFabric(c.gpu, p.Fabric)
	case p.NVLinks != Unknown && p.NVLinks < c.gpu.NVLinks:
		f = faultOfLostLinks(c.gpu, p.NVLinks)
	case increased(c.linkRecoveries, p.LinkRecoveries):
		f = faultOfLinkRecoveries(c.gpu, p.LinkRecoveries)
	default:
		return nil
	}
	f.fromProbe = true
	return &f
}

func (p Probe) timedOut() bool {
	return errors.Is(p.Err, errProbeTimeout) || errors.Is(p.Err, nvml.ERROR_TIMEOUT)
}

// increased reports whether a counter went up. A GPU reset sets the counter back to 0.
func increased(from, to int64) bool { return from != Unknown && to > from }

// handleCleanProbe returns an unhealthy GPU to service once enough probes have found no fault.
func (h *Health) handleCleanProbe(now time.Time, c *gpuState, p Probe) {
	c.cleanProbes++
	needed := 1
	if p.Action == ActionUnknown {
		needed = h.policy.ProbesWithoutAction
	}
	if c.cleanProbes < needed {
		c.nextProbe = now.Add(c.retry)
		return
	}
	c.fault = nil
	c.nextProbe = now.Add(h.interval(c))
}

func (h *Health) handleFailedProbe(now time.Time, c *gpuState, f fault) {
	c.cleanProbes = 0
	h.escalate(c, f)
	c.retry = min(2*c.retry, h.policy.RetryMax)
	c.nextProbe = now.Add(c.retry)
}

// fail records a new fault of a GPU, which may already be unhealthy, and schedules the next probe.
func (h *Health) fail(now time.Time, c *gpuState, f fault) {
	if !c.faultedAt.IsZero() && now.Sub(c.faultedAt) < h.policy.RepeatWindow {
		c.repeats++
	} else {
		c.repeats = 0
	}
	c.faultedAt = now
	c.cleanProbes = 0
	c.retry = h.policy.Retry
	for range c.repeats {
		c.retry = min(2*c.retry, h.policy.RetryMax)
		if c.retry == h.policy.RetryMax {
			break
		}
	}
	c.nextProbe = now.Add(c.retry)
	if c.fault == nil {
		c.fault = &f
		return
	}
	h.escalate(c, f)
}

// escalate replaces the current fault if the new one makes more GPUs unusable. With equal scopes the first fault
// stays, because later ones are often its consequences, unless the first was found by a probe or only the new one is
// fatal.
func (h *Health) escalate(c *gpuState, f fault) {
	turnsFatal := c.fault.nonFatal && !f.nonFatal
	if f.scope > c.fault.scope || f.scope == c.fault.scope && (c.fault.fromProbe || turnsFatal) {
		c.fault = &f
	} else if turnsFatal {
		c.fault.nonFatal = false
	}
}

// Due returns the UUIDs of the GPUs that are due for a probe, ordered by index.
func (h *Health) Due(now time.Time) []string {
	var due []string
	for _, c := range h.states {
		if !c.nextProbe.After(now) {
			due = append(due, c.gpu.UUID)
		}
	}
	return due
}

// Next returns when the next probe is due, ignoring the GPUs that skip selects. The result is no later than latest.
func (h *Health) Next(latest time.Time, skip func(uuid string) bool) time.Time {
	next := latest
	for _, c := range h.states {
		if c.nextProbe.Before(next) && !skip(c.gpu.UUID) {
			next = c.nextProbe
		}
	}
	return next
}

// Statuses returns the status of each GPU, ordered by index.
func (h *Health) Statuses() []Status {
	statuses := make([]Status, 0, len(h.states))
	for _, c := range h.states {
		reason := h.reason(c)
		failed := slices.ContainsFunc(h.states, c.failedBy)
		statuses = append(statuses, Status{GPU: c.gpu, Healthy: reason == "", Reason: reason, Failed: failed, Unresponsive: c.unresponsive})
	}
	return statuses
}

// failedBy reports whether other, which may be c, has a fatal fault that covers c.
func (c *gpuState) failedBy(other *gpuState) bool {
	f := other.fault
	if f == nil || f.nonFatal {
		return false
	}
	return other == c || f.scope == scopeNode || f.scope == scopeIsland && other.gpu.Island == c.gpu.Island
}

// reason returns why a GPU is unhealthy, or "". Its own fault takes precedence over the faults of other GPUs, which
// are considered in index order.
func (h *Health) reason(c *gpuState) string {
	if c.fault != nil {
		if c.needsReplacement {
			return c.fault.ownReason + replacementAdvice(c.gpu)
		}
		return c.fault.ownReason
	}
	for _, other := range h.states {
		if other == c || other.fault == nil {
			continue
		}
		switch other.fault.scope {
		case scopeNode:
			return other.fault.peerReason
		case scopeIsland:
			if other.gpu.Island == c.gpu.Island {
				return other.fault.peerReason
			}
		}
	}
	return ""
}

func (h *Health) interval(c *gpuState) time.Duration {
	if c.watched {
		return h.policy.Poll
	}
	return h.policy.PollUnwatched
}

// lookupOrAll returns the GPU with this UUID, or all GPUs if none matches.
func (h *Health) lookupOrAll(uuid string) []*gpuState {
	for _, c := range h.states {
		if c.gpu.UUID == uuid {
			return []*gpuState{c}
		}
	}
	return h.states
}
