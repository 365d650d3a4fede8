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
	// Retry is the delay between a fault and the first probe. The delay doubles with each failed probe, and with each
	// fault that follows the previous one within RepeatWindow. It never exceeds RetryMax.
	Retry, RetryMax time.Duration
	RepeatWindow    time.Duration
	// ProbesWithoutAction is the number of consecutive successful probes that return a GPU to service if the driver
	// cannot report a recovery action. Several are needed, because a GPU that responds may still need a reset. If the
	// driver reports the action, one probe is enough.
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
	retryDelay  time.Duration
	cleanProbes int
	nextProbe   time.Time
	// lastEventAt is the time of the GPU's last event. The results of probes that started earlier are stale.
	lastEventAt time.Time
	// actionChanged is set from an XID 154 until a probe has read the driver's recovery action.
	actionChanged bool
	// listedLinks is how many NVLinks were up when a probe of this GPU last caused all GPUs to be listed again.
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
	for _, g := range h.lookupOrAll(uuid) {
		g.lastEventAt = now
		r := Record{At: now, UUID: g.gpu.UUID, XID: xid, Class: ClassOf(xid)}
		if r.Class == ClassSecondary && now.Sub(g.lastXID.At) <= secondaryWindow {
			r.Cause = g.lastXID.XID
		} else {
			g.lastXID = r
		}
		records = append(records, r)
		h.apply(now, g, r)
	}
	return records
}

// secondaryWindow is how long after an error a secondary XID is attributed to it.
const secondaryWindow = 10 * time.Second

func (h *Health) apply(now time.Time, g *gpuState, r Record) {
	switch r.Class {
	case ClassApplication, ClassObserve, ClassSecondary:
		// The GPU's health is unchanged. After a memory error, probe immediately in case a row needs remapping.
		if r.XID == xidContainedECC || r.XID == xidRowRemapped {
			g.eccExpected = true
			g.nextProbe = now
		}
	case ClassRecoveryAction:
		g.actionChanged = true
		g.nextProbe = now
	default:
		f := faultOf(g.gpu, r)
		f.nonFatal = isAmbiguous(r.XID) && (g.fault == nil || g.fault.nonFatal)
		h.fail(now, g, f)
	}
}

// Suspect makes a GPU due for a probe, after an event without an XID. An empty uuid means all GPUs.
func (h *Health) Suspect(now time.Time, uuid string) {
	for _, g := range h.lookupOrAll(uuid) {
		g.lastEventAt = now
		g.nextProbe = now
	}
}

// Watch records which GPUs' events are delivered from now on. All GPUs become due for a probe, because earlier events
// may have been missed.
func (h *Health) Watch(now time.Time, watched func(uuid string) bool) {
	for _, g := range h.states {
		g.watched = watched(g.gpu.UUID)
		g.lastEventAt = now
		g.nextProbe = now
	}
}

// RecordProbe applies the result of a probe that began at started. If an event has arrived since then, the result is
// dropped and the GPU stays due.
func (h *Health) RecordProbe(now, started time.Time, uuid string, p Probe) {
	for _, g := range h.states {
		if g.gpu.UUID != uuid || started.Before(g.lastEventAt) {
			continue
		}
		f := h.diagnose(g, p)
		if p.Err == nil {
			g.needsReplacement = p.RemapFailed
			g.memoryErrors = p.MemoryErrors
			g.linkRecoveries = p.LinkRecoveries
			g.eccExpected = false
		}
		g.actionChanged = false
		g.unresponsive = p.timedOut()
		switch {
		case g.fault == nil && f == nil:
			g.nextProbe = now.Add(h.pollInterval(g))
		case g.fault == nil:
			h.fail(now, g, *f)
		case f == nil:
			h.handleCleanProbe(now, g, p)
		default:
			h.handleFailedProbe(now, g, *f)
		}
	}
}

// diagnose returns the most severe fault in a probe result, or nil. Speed is not considered: a GPU that is hot or
// short of power is slow, but works.
func (h *Health) diagnose(g *gpuState, p Probe) *fault {
	var f fault
	switch {
	case p.timedOut():
		f = faultOfTimeout(g.gpu, p.Err)
		f.nonFatal = g.fault == nil || g.fault.nonFatal
	case p.Err != nil:
		f = faultOfProbeError(g.gpu, p.Err)
	case p.Action > ActionNone:
		f = faultOfAction(g.gpu, p.Action)
	case p.Action == ActionUnknown && g.actionChanged && g.fault == nil:
		f = faultOfUnknownAction(g.gpu)
	case p.RemapFailed:
		f = faultOfFailedRemap(g.gpu)
	case p.RemapPending:
		f = faultOfPendingRemap(g.gpu)
	case p.MIG:
		f = faultOfMIG(g.gpu)
	case increased(g.memoryErrors, p.MemoryErrors) && !g.eccExpected:
		f = faultOfMemoryErrors(g.gpu, p.MemoryErrors)
	case p.Fabric == FabricWaiting && h.needsFabric(g, p), p.Fabric > FabricWaiting:
		f = faultOfFabric(g.gpu, p.Fabric)
	case p.NVLinks != Unknown && p.NVLinks < g.gpu.NVLinks:
		f = faultOfLostLinks(g.gpu, p.NVLinks)
	case increased(g.linkRecoveries, p.LinkRecoveries):
		f = faultOfLinkRecoveries(g.gpu, p.LinkRecoveries)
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
func (h *Health) handleCleanProbe(now time.Time, g *gpuState, p Probe) {
	g.cleanProbes++
	needed := 1
	if p.Action == ActionUnknown {
		needed = h.policy.ProbesWithoutAction
	}
	if g.cleanProbes < needed {
		g.nextProbe = now.Add(g.retryDelay)
		return
	}
	g.fault = nil
	g.nextProbe = now.Add(h.pollInterval(g))
}

func (h *Health) handleFailedProbe(now time.Time, g *gpuState, f fault) {
	g.cleanProbes = 0
	h.escalate(g, f)
	g.retryDelay = min(2*g.retryDelay, h.policy.RetryMax)
	g.nextProbe = now.Add(g.retryDelay)
}

// fail records a new fault of a GPU, which may already be unhealthy, and schedules the next probe.
func (h *Health) fail(now time.Time, g *gpuState, f fault) {
	if !g.faultedAt.IsZero() && now.Sub(g.faultedAt) < h.policy.RepeatWindow {
		g.repeats++
	} else {
		g.repeats = 0
	}
	g.faultedAt = now
	g.cleanProbes = 0
	g.retryDelay = h.policy.Retry
	for range g.repeats {
		g.retryDelay = min(2*g.retryDelay, h.policy.RetryMax)
		if g.retryDelay == h.policy.RetryMax {
			break
		}
	}
	g.nextProbe = now.Add(g.retryDelay)
	if g.fault == nil {
		g.fault = &f
		return
	}
	h.escalate(g, f)
}

// escalate replaces the current fault if the new one makes more GPUs unusable. If both have the same scope, the
// current fault normally stays, because later faults are often its consequences. It is replaced only if a probe found
// it, or if the new fault is fatal and the current one is not.
func (h *Health) escalate(g *gpuState, f fault) {
	turnsFatal := g.fault.nonFatal && !f.nonFatal
	if f.scope > g.fault.scope || f.scope == g.fault.scope && (g.fault.fromProbe || turnsFatal) {
		g.fault = &f
	} else if turnsFatal {
		g.fault.nonFatal = false
	}
}

// Due returns the UUIDs of the GPUs that are due for a probe, ordered by index.
func (h *Health) Due(now time.Time) []string {
	var due []string
	for _, g := range h.states {
		if !g.nextProbe.After(now) {
			due = append(due, g.gpu.UUID)
		}
	}
	return due
}

// Next returns when the next probe is due, ignoring the GPUs that skip selects. The result is no later than latest.
func (h *Health) Next(latest time.Time, skip func(uuid string) bool) time.Time {
	next := latest
	for _, g := range h.states {
		if g.nextProbe.Before(next) && !skip(g.gpu.UUID) {
			next = g.nextProbe
		}
	}
	return next
}

// Statuses returns the status of each GPU, ordered by index.
func (h *Health) Statuses() []Status {
	statuses := make([]Status, 0, len(h.states))
	for _, g := range h.states {
		reason := h.reason(g)
		failed := slices.ContainsFunc(h.states, g.failedBy)
		statuses = append(statuses, Status{GPU: g.gpu, Healthy: reason == "", Reason: reason, Failed: failed, Unresponsive: g.unresponsive})
	}
	return statuses
}

// failedBy reports whether other has a fatal fault whose scope includes g. other may be g itself.
func (g *gpuState) failedBy(other *gpuState) bool {
	f := other.fault
	if f == nil || f.nonFatal {
		return false
	}
	return other == g || f.scope == scopeNode || f.scope == scopeIsland && other.gpu.Island == g.gpu.Island
}

// reason returns why a GPU is unhealthy, or "". Its own fault takes precedence over the faults of other GPUs, which
// are considered in index order.
func (h *Health) reason(g *gpuState) string {
	if g.fault != nil {
		if g.needsReplacement {
			return g.fault.ownReason + replacementAdvice(g.gpu)
		}
		return g.fault.ownReason
	}
	for _, other := range h.states {
		if other == g || other.fault == nil {
			continue
		}
		switch other.fault.scope {
		case scopeNode:
			return other.fault.peerReason
		case scopeIsland:
			if other.gpu.Island == g.gpu.Island {
				return other.fault.peerReason
			}
		}
	}
	return ""
}

func (h *Health) pollInterval(g *gpuState) time.Duration {
	if g.watched {
		return h.policy.Poll
	}
	return h.policy.PollUnwatched
}

// lookupOrAll returns the GPU with this UUID, or all GPUs if none matches.
func (h *Health) lookupOrAll(uuid string) []*gpuState {
	for _, g := range h.states {
		if g.gpu.UUID == uuid {
			return []*gpuState{g}
		}
	}
	return h.states
}
