package nodes

import (
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// host is what the processes of a machine say, found by the GPUs it has.
type host struct {
	uuids  []string // of all GPUs that it ever had: some may be another host's by now
	gpus   []GPU
	driver bool // its driver plugin can be reached
	silent bool
	// uploading is Driver.Uploading. Before uploadExpectedBy, the plugin may not know of an upload yet.
	uploading        bool
	uploadExpectedBy time.Time
	// uploadsFailingUntil bounds Driver.UploadsFailing, in case the host falls silent.
	uploadsFailingUntil time.Time
	// tooOld is Driver.TooOld.
	tooOld bool
	// problem is why its self-check fails, or empty.
	problem string
	// hungMounts is Driver.HungMounts.
	hungMounts []string
	// diskPressure is DiskPressure.Problem.
	diskPressure string
	// address is empty unless it answers probes.
	address         string
	certificate, ca auth.Validity
	// inventoryDueSince is when inventory became inventoryAwaited.
	inventory         inventoryState
	inventoryDueSince time.Time
	// silentSince is when it became silent last.
	silentSince time.Time
	// spot: it may be taken away; goneAt is when it will be, as notice says.
	spot   bool
	goneAt time.Time
	notice string
	// shutdownBy is when a host that is shutting down stops its lanes, or zero.
	shutdownBy time.Time
	// plugin and clockAhead are as DriverUp has them.
	plugin     string
	clockAhead time.Duration
}

// inventoryState says whether a report from a host's device plugin is outstanding.
type inventoryState int

const (
	inventoryNotDue  inventoryState = iota // received, or no driver plugin has connected
	inventoryAwaited                       // only the driver plugin has reported
	inventoryOverdue                       // awaited for longer than InventoryTimeout
)

// host finds the host that has one of the GPUs, or makes it.
func (r *Registry) host(uuids []string) *host {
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
		if !slices.Contains(h.uuids, u) { // else another host had it meanwhile
			h.uuids = append(h.uuids, u)
		}
	}
	return h
}

// noticeSlack is how much the way of a notice to gangd may move its time.
const noticeSlack = time.Second

// DriverUp takes in what a host's driver plugin says. A notice that is told again
// is reckoned anew, and stands as it was first told if that is about the same.
func (r *Registry) DriverUp(in Driver) {
	h := r.host(in.UUIDs)
	h.driver = true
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
	h.plugin = in.Plugin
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

// ExpectUpload marks a node as uploading for a time, whatever its driver plugin reports.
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
	h := r.host(uuids)
	for _, g := range gpus {
		was := r.lastKnown(h, g.UUID)
		if was.Healthy && !g.Healthy {
			r.faults.add(g.UUID, r.hooks.Now())
		}
		if g.Failed && !was.Failed {
			failed = append(failed, g)
		}
	}
	h.gpus = gpus
	h.inventory = inventoryNotDue
	r.releaseExplained(uuids)
	r.Refresh(uuids)
	return failed
}

// lastKnown is a GPU as its device plugin told it last, or else as Nomad shows it: what an earlier
// leader was told of it may not have been acted on.
func (r *Registry) lastKnown(h *host, uuid string) (was GPU) {
	if i := slices.IndexFunc(h.gpus, func(g GPU) bool { return g.UUID == uuid }); i >= 0 {
		return h.gpus[i]
	}
	for _, n := range r.shown[uuid] {
		was = n.view.Devices[uuid]
	}
	return was
}

// HostForgotten is for how long nothing is heard of a host before what it said may be
// forgotten. One that is heard again says it again: its driver plugin with a new stream, since streams
// that carry nothing are ended soon, and its device plugin within minutes.
const HostForgotten = time.Minute

// InventoryTimeout is how long Nomad's word is taken for the GPUs of a host whose device plugin says nothing.
// It says them again within four minutes (link.RunDevice), and is the only one who tells of failures.
const InventoryTimeout = 5 * time.Minute

// missInventories looks for hosts whose device plugins have never reached this leader.
func (r *Registry) missInventories() {
	for _, u := range sortedIDs(r.hosts) {
		if h := r.hosts[u]; h.inventory == inventoryAwaited && r.hooks.Now().Sub(h.inventoryDueSince) >= InventoryTimeout {
			h.inventory = inventoryOverdue
			r.Refresh([]string{u})
		}
	}
}

// SweepHosts looks at all hosts once a minute, and drops what those said whose machines were taken away:
// nothing is heard of them, and Nomad shows none of their GPUs, which no lane is on.
func (r *Registry) SweepHosts() {
	if r.hooks.Now().Before(r.hostsSwept.Add(HostForgotten)) {
		return
	}
	r.hostsSwept = r.hooks.Now()
	r.missInventories()
	maps.DeleteFunc(r.hosts, func(u string, h *host) bool {
		return h.silent && !h.driver && r.hooks.Now().Sub(h.silentSince) >= HostForgotten && len(r.shown[u]) == 0 && r.hooks.Holder(u) == nil
	})
	maps.DeleteFunc(r.silent, func(h *host, _ bool) bool {
		return !slices.ContainsFunc(h.uuids, func(u string) bool { return r.hosts[u] == h })
	})
}

func (r *Registry) hostOf(n *node) *host {
	for _, u := range sortedIDs(n.view.Devices) {
		if h := r.hosts[u]; h != nil {
			return h
		}
	}
	return nil
}

// ClockError is how far the clocks of nodes are before this agent's, as the one in the middle
// has it: a leader whose clock is months ahead would remove what is to stay.
func (r *Registry) ClockError() time.Duration {
	var ahead []time.Duration
	seen := make(map[*host]bool)
	for _, h := range r.hosts {
		if h.driver && !seen[h] {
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

// DriverDown records that the driver plugin of the host with these GPUs disconnected.
func (r *Registry) DriverDown(uuids []string) {
	r.host(uuids).driver = false
	r.Refresh(uuids)
}

// nomadNoticesWithin bounds how long Nomad shows a terminated node as ready.
const nomadNoticesWithin = 5 * time.Minute

// MarkSilent records that the host with these GPUs has missed its heartbeats.
func (r *Registry) MarkSilent(uuids []string) {
	h := r.host(uuids)
	if !h.silent {
		h.silent = true
		h.silentSince = r.hooks.Now()
		r.silent[h] = true
	}
	if !h.goneAt.IsZero() && len(uuids) > 0 {
		for _, n := range r.shown[uuids[0]] {
			n.terminatedUntil = r.hooks.Now().Add(nomadNoticesWithin)
		}
	}
	r.Refresh(uuids)
}

// MarkHeard reverses MarkSilent.
func (r *Registry) MarkHeard(uuids []string) {
	h := r.host(uuids)
	h.silent = false
	delete(r.silent, h)
	r.Refresh(uuids)
}

// Silent reports whether any of the GPUs is on a silent host.
func (r *Registry) Silent(uuids []string) bool {
	return slices.ContainsFunc(uuids, func(u string) bool { h := r.hosts[u]; return h != nil && h.silent })
}

// Leaving reports whether the host with these GPUs has a spot termination notice.
func (r *Registry) Leaving(uuids []string) bool {
	for _, u := range uuids {
		if h := r.hosts[u]; h != nil {
			return !h.goneAt.IsZero()
		}
	}
	return false
}

// ShutdownBy returns when the host with these GPUs stops its lanes to shut down, or the zero time.
// Unlike Leaving, it does not say that a silent host's processes are gone.
func (r *Registry) ShutdownBy(uuids []string) time.Time {
	if len(uuids) == 0 || r.hosts[uuids[0]] == nil {
		return time.Time{}
	}
	return r.hosts[uuids[0]].shutdownBy
}

// Versions returns the versions of a node's software, as Nomad reports them.
func (r *Registry) Versions(id string) cluster.NodeVersions {
	if n := r.nodes[id]; n != nil {
		return n.view.Versions
	}
	return cluster.NodeVersions{}
}

// Plugin returns a node's driver plugin version and how far its clock is ahead,
// or zero values if the plugin has not reported.
func (r *Registry) Plugin(id string) (version string, clockAhead time.Duration) {
	if n := r.nodes[id]; n != nil {
		if h := r.hostOf(n); h != nil {
			return h.plugin, h.clockAhead
		}
	}
	return "", 0
}

// DriverReachable reports whether the driver plugin of the host with these GPUs is connected and heard.
func (r *Registry) DriverReachable(uuids []string) bool {
	return slices.ContainsFunc(uuids, func(u string) bool {
		h := r.hosts[u]
		return h != nil && h.driver && !h.silent
	})
}
