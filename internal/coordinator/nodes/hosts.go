package nodes

import (
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
)

// host holds what the plugins on one machine have reported. Hosts are identified by their GPUs.
type host struct {
	uuids           []string // all GPUs that the host has ever had; some may belong to another host by now
	gpus            []GPU
	driverConnected bool // the host's driver plugin is connected
	silent          bool
	// uploading is Driver.Uploading. Until uploadExpectedBy, the host counts as uploading anyway, because the plugin
	// may not know of a new upload yet.
	uploading        bool
	uploadExpectedBy time.Time
	// uploadsFailingUntil is when Driver.UploadsFailing expires, in case the host falls silent.
	uploadsFailingUntil time.Time
	// tooOld is Driver.TooOld.
	tooOld bool
	// problem is why the driver plugin's self-check fails, or empty.
	problem string
	// hungMounts is Driver.HungMounts.
	hungMounts []string
	// diskPressure is DiskPressure.Problem.
	diskPressure string
	// address is empty unless the host responds to probes.
	address         string
	certificate, ca auth.Validity
	// inventoryDueSince is when the field inventory became inventoryAwaited.
	inventory         inventoryState
	inventoryDueSince time.Time
	// silentSince is when the host last became silent.
	silentSince time.Time
	// spot is true if the host may be reclaimed. After a spot notice, goneAt is the termination time, and notice is the reason.
	spot   bool
	goneAt time.Time
	notice string
	// shutdownBy is when a host that is shutting down stops its lanes, or zero.
	shutdownBy time.Time
	// pluginVersion and clockAhead are Driver.Plugin and Driver.ClockAhead.
	pluginVersion string
	clockAhead    time.Duration
}

// inventoryState describes whether a report from a host's device plugin is outstanding.
type inventoryState int

const (
	inventoryNotDue  inventoryState = iota // the report was received, or no driver plugin has connected
	inventoryAwaited                       // only the driver plugin has reported
	inventoryOverdue                       // the report has been awaited for longer than InventoryTimeout
)

// ensureHost returns the host that has any of the GPUs, and creates it if there is none.
func (r *Registry) ensureHost(uuids []string) *host {
	var h *host
	for _, u := range uuids {
		h = r.hosts[u]
		if h != nil {
			break
		}
	}
	if h == nil {
		h = new(host)
	}
	for _, u := range uuids {
		if r.hosts[u] == h {
			continue
		}
		r.hosts[u] = h
		if !slices.Contains(h.uuids, u) { // the GPU is already listed if it moved to another host and back
			h.uuids = append(h.uuids, u)
		}
	}
	return h
}

// noticeSlack is how much network latency may shift the termination time of a repeated spot notice.
const noticeSlack = time.Second

// HandleDriverUp applies a report from a host's driver plugin. A repeated spot notice keeps its original termination
// time, unless the reason has changed or the time differs by more than noticeSlack.
func (r *Registry) HandleDriverUp(in Driver) {
	h := r.ensureHost(in.UUIDs)
	h.driverConnected = true
	h.spot = in.Spot
	h.problem = in.Problem
	h.uploading = in.Uploading
	h.uploadsFailingUntil = (time.Time{})
	if in.UploadsFailing {
		h.uploadsFailingUntil = r.hooks.Now().Add(gang.UploadRetryPeriod)
	}
	h.tooOld = in.TooOld
	h.diskPressure = in.Disk.Problem
	h.hungMounts = in.HungMounts
	h.address = in.Address
	h.certificate = in.Certificate
	h.ca = in.CA
	if len(h.gpus) == 0 && h.inventory == inventoryNotDue {
		h.inventory = inventoryAwaited
		h.inventoryDueSince = r.hooks.Now()
	}
	h.pluginVersion = in.Plugin
	h.clockAhead = in.ClockAhead
	h.shutdownBy = (time.Time{})
	if in.ShuttingDown {
		h.shutdownBy = r.hooks.Now().Add(in.ShutdownIn)
	}
	if in.Notice == nil {
		h.goneAt = time.Time{}
		h.notice = ""
	} else if goneAt := r.hooks.Now().Add(in.Notice.Left); in.Notice.Reason != h.notice || goneAt.Sub(h.goneAt).Abs() > noticeSlack {
		h.goneAt = goneAt
		h.notice = in.Notice.Reason
	}
	r.Refresh(in.UUIDs)
}

// ExpectUpload marks a node as uploading for the given time, regardless of what its driver plugin reports.
func (r *Registry) ExpectUpload(id string, within time.Duration) {
	by := r.hooks.Now().Add(within)
	if n := r.nodes[id]; n != nil && r.hostOf(n) != nil && by.After(r.hostOf(n).uploadExpectedBy) {
		r.hostOf(n).uploadExpectedBy = by
	}
}

// SetInventory applies a device plugin's report and returns the newly failed GPUs.
func (r *Registry) SetInventory(gpus []GPU) (failed []GPU) {
	uuids := make([]string, len(gpus))
	for i, g := range gpus {
		uuids[i] = g.UUID
	}
	h := r.ensureHost(uuids)
	for _, g := range gpus {
		previous := r.lastKnown(h, g.UUID)
		if previous.Healthy && !g.Healthy {
			r.faults.add(g.UUID, r.hooks.Now())
		}
		if g.Failed && !previous.Failed {
			failed = append(failed, g)
		}
	}
	h.gpus = gpus
	h.inventory = inventoryNotDue
	r.releaseExplained(uuids)
	r.Refresh(uuids)
	return failed
}

// lastKnown returns a GPU as its device plugin last reported it to this leader, or else as Nomad lists it. Nomad's
// list does not mark GPUs as failed. A failure that an earlier leader may not have acted on therefore counts as new.
func (r *Registry) lastKnown(h *host, uuid string) (previous GPU) {
	if i := slices.IndexFunc(h.gpus, func(g GPU) bool { return g.UUID == uuid }); i >= 0 {
		return h.gpus[i]
	}
	for _, n := range r.byGPU[uuid] {
		previous = n.view.Devices[uuid]
	}
	return previous
}

// HostTTL is how long a host must be silent before its reports may be deleted. Deleting them is safe, because a host
// that returns reports again. Its driver plugin does so on a new stream, since idle streams are closed soon, and its
// device plugin does so within minutes.
const HostTTL = time.Minute

// InventoryTimeout is how long Nomad's list of a host's GPUs is trusted without a report from the host's device
// plugin. The plugin repeats its report within four minutes (link.RunDevice), and is the only source of GPU failures.
const InventoryTimeout = 5 * time.Minute

// markOverdueInventories marks the hosts whose device plugins have not reported to this leader within InventoryTimeout.
func (r *Registry) markOverdueInventories() {
	for _, u := range sortedKeys(r.hosts) {
		if h := r.hosts[u]; h.inventory == inventoryAwaited && r.hooks.Now().Sub(h.inventoryDueSince) >= InventoryTimeout {
			h.inventory = inventoryOverdue
			r.Refresh([]string{u})
		}
	}
}

// SweepHosts checks all hosts once a minute, and deletes the ones whose machines are gone: the host is silent, Nomad
// lists none of its GPUs, and no lane holds them.
func (r *Registry) SweepHosts() {
	if r.hooks.Now().Before(r.hostsSwept.Add(HostTTL)) {
		return
	}
	r.hostsSwept = r.hooks.Now()
	r.markOverdueInventories()
	maps.DeleteFunc(r.hosts, func(u string, h *host) bool {
		return h.silent && !h.driverConnected && r.hooks.Now().Sub(h.silentSince) >= HostTTL && len(r.byGPU[u]) == 0 && r.hooks.Holder(u) == nil
	})
	maps.DeleteFunc(r.silent, func(h *host, _ bool) bool {
		return !slices.ContainsFunc(h.uuids, func(u string) bool { return r.hosts[u] == h })
	})
}

func (r *Registry) hostOf(n *node) *host {
	for _, u := range n.uuids {
		if h := r.hosts[u]; h != nil {
			return h
		}
	}
	return nil
}

// ClockError returns the median of how far the nodes' clocks are ahead of this agent's. Callers check it before they
// delete expired data, because a leader whose clock is months ahead would delete data too early.
func (r *Registry) ClockError() time.Duration {
	var ahead []time.Duration
	seen := make(map[*host]bool)
	for _, h := range r.hosts {
		if h.driverConnected && !seen[h] {
			seen[h] = true
			ahead = append(ahead, h.clockAhead)
		}
	}
	if len(ahead) == 0 {
		return 0
	}
	slices.Sort(ahead)
	return ahead[len(ahead)/2]
}

// HandleDriverDown records that the driver plugin of the host with these GPUs disconnected.
func (r *Registry) HandleDriverDown(uuids []string) {
	r.ensureHost(uuids).driverConnected = false
	r.Refresh(uuids)
}

// nomadNoticesWithin is the longest time for which Nomad still lists a terminated node as ready.
const nomadNoticesWithin = 5 * time.Minute

// MarkSilent records that the host with these GPUs has missed its heartbeats.
func (r *Registry) MarkSilent(uuids []string) {
	h := r.ensureHost(uuids)
	if !h.silent {
		h.silent = true
		h.silentSince = r.hooks.Now()
		r.silent[h] = true
	}
	if !h.goneAt.IsZero() && len(uuids) > 0 {
		for _, n := range r.byGPU[uuids[0]] {
			n.terminatedUntil = r.hooks.Now().Add(nomadNoticesWithin)
		}
	}
	r.Refresh(uuids)
}

// MarkResponsive reverses MarkSilent.
func (r *Registry) MarkResponsive(uuids []string) {
	h := r.ensureHost(uuids)
	h.silent = false
	delete(r.silent, h)
	r.Refresh(uuids)
}

// Silent reports whether any of the GPUs is on a silent host.
func (r *Registry) Silent(uuids []string) bool {
	return slices.ContainsFunc(uuids, func(u string) bool { h := r.hosts[u]; return h != nil && h.silent })
}

// HasTerminationNotice reports whether the host with these GPUs has a spot termination notice.
func (r *Registry) HasTerminationNotice(uuids []string) bool {
	for _, u := range uuids {
		if h := r.hosts[u]; h != nil {
			return !h.goneAt.IsZero()
		}
	}
	return false
}

// ShutdownBy returns when the host with these GPUs stops its lanes to shut down, or the zero time. Unlike
// HasTerminationNotice, it does not imply that a silent host's processes are gone.
func (r *Registry) ShutdownBy(uuids []string) time.Time {
	if len(uuids) == 0 || r.hosts[uuids[0]] == nil {
		return time.Time{}
	}
	return r.hosts[uuids[0]].shutdownBy
}

// Versions returns the versions of a node's software, as Nomad reports them.
func (r *Registry) Versions(id string) client.NodeVersions {
	if n := r.nodes[id]; n != nil {
		return n.view.Versions
	}
	return client.NodeVersions{}
}

// Plugin returns a node's driver plugin version and how far its clock is ahead,
// or zero values if the plugin has not reported.
func (r *Registry) Plugin(id string) (version string, clockAhead time.Duration) {
	if n := r.nodes[id]; n != nil {
		if h := r.hostOf(n); h != nil {
			return h.pluginVersion, h.clockAhead
		}
	}
	return "", 0
}

// DriverReachable reports whether the driver plugin of the host with these GPUs is connected, and the host is not silent.
func (r *Registry) DriverReachable(uuids []string) bool {
	return slices.ContainsFunc(uuids, func(u string) bool {
		h := r.hosts[u]
		return h != nil && h.driverConnected && !h.silent
	})
}
