package coordinator

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// placementBackoff is how long a node takes no gangs after Nomad could not place a lane on it.
	placementBackoff = time.Minute
	// maxPortCollisions is how many consecutive attempts may find a fixed port taken before the gang fails. A limit
	// is needed because each attempt may preempt other gangs, and the scheduler cannot tell whether the port will
	// ever be free.
	maxPortCollisions = 5
	// maxVolumeMismatches is how many consecutive attempts may find a host volume incompatible before the gang fails.
	// The scheduler cannot check that in advance, because nodes do not list their volumes' capabilities.
	maxVolumeMismatches = 5
	// maxEndedLanes is how many consecutive attempts may find their warm lane dead without spending a retry.
	maxEndedLanes = 3

	variableRemedy = `lanes lack the template's workload identity: use the path nomad/jobs, ` +
		`or grant the path with "nomad acl policy apply -namespace"; see docs/operate/templates.md#secrets`
)

// handleBarrierTimeout handles a timeout of the start barrier. The time that Nomad took to start a lane does not count
// against the gang.
func (ln *launcher) handleBarrierTimeout(g *gangs.Gang) {
	if ln.switchTimedOut(g) {
		return
	}
	for _, l := range g.Lanes() {
		if l.StartedAt().IsZero() {
			ln.gangs.AvoidNode(g, l.Node())
			ln.handleNotOpened(g, l, fmt.Errorf("its allocation did not start within %s", ln.cfg.readyTimeout(g)))
			return
		}
		if l.Stage() < lanes.Ready {
			ln.gangs.ExtendBarrier(g, l.StartedAt().Add(ln.cfg.readyTimeout(g)))
		}
	}
	if !ln.step.Now().After(g.ReadyBy()) {
		return
	}
	if slices.ContainsFunc(g.Lanes(), (*lanes.Lane).Prefetching) {
		ln.handlePrefetchStall(g)
		return
	}
	var lateMembers []string
	var culprit *lanes.Lane
	for _, l := range g.Lanes() {
		if l.Stage() < lanes.RunAccepted && (l.Stage() < lanes.Ready || culprit == nil) {
			culprit = l
		}
		if l.Stage() < lanes.Ready {
			lateMembers = append(lateMembers, fmt.Sprintf("member %d on %s", l.Member(), ln.nodes.Name(l.Node())))
			ln.gangs.AvoidNode(g, l.Node())
		}
	}
	if len(lateMembers) == 0 {
		lateMembers = append(lateMembers, fmt.Sprintf("member %d on %s did not acknowledge the start order", culprit.Member(), ln.nodes.Name(culprit.Node())))
	}
	ln.stopper.Fail(g, failure.NotReady, fmt.Sprintf("not all members were ready within %s: %s; if loading takes longer, increase %s",
		ln.cfg.readyTimeout(g), strings.Join(lateMembers, ", "), g.ReadyTimeoutSetting()), culprit)
}

// rejectOutdatedKeeper requeues a gang to keep it off a node whose keeper would run it incorrectly. This is not the gang's
// failure. The gang waits for an upgraded node, with increasing backoff.
func (ln *launcher) rejectOutdatedKeeper(g *gangs.Gang, l *lanes.Lane) {
	ln.lanes.Retire(l)
	why := fmt.Sprintf("the keeper on node %s is older than release %s: upgrade its gangd-driver", ln.nodes.Name(l.Node()), gang.MinNodeRelease)
	if !l.TooOld() {
		why = fmt.Sprintf("the keeper on node %s is too old for the gang's setup or inputs: upgrade its gangd-driver", ln.nodes.Name(l.Node()))
	}
	ln.stopper.Fail(g, failure.NodeUnfit, why, l)
}

// handleNotOpened handles Nomad's failure to open a lane, as during an outage of its servers. Neither the gang nor the
// node is at fault, but both back off to limit the attempts during the outage.
func (ln *launcher) handleNotOpened(g *gangs.Gang, l *lanes.Lane, err error) {
	why := fmt.Sprintf("Nomad failed to open a lane on %s: %v", ln.nodes.Name(l.Node()), err)
	ln.health.BackOff(l.Node(), failure.NomadPause, why)
	ln.stopper.Fail(g, failure.NomadUnavailable, why, l)
}

// handleNotPlaced ends an attempt with a lane that Nomad could not place. The node backs off only if Nomad could not
// place the lanes of other templates there either.
func (ln *launcher) handleNotPlaced(l *lanes.Lane) {
	why := fmt.Sprintf("Nomad could not place the allocation on %s: %s", ln.nodes.Name(l.Node()), l.BlockedWhy())
	kind := failure.NodeFull
	g := ln.gangs.OfRun(l.Run())
	if port := ln.takenPort(l); port != "" {
		kind, why = ln.portFailure(g, l, port)
	} else if g != nil && g.Spec().Overrides.ChangesAllocation() {
		kind, why = overridesFailure(g, why)
	} else if g != nil && blockedByGrowth(g, l) {
		kind = failure.LaneTooLarge
	} else if l.Mismatch() {
		kind = failure.TemplateMismatch
		ln.templates.RecordFault(l.Template(), why, "correct the template, or add a constraint that selects suitable nodes")
	} else {
		ln.health.BackOff(l.Node(), placementBackoff, "Nomad could not place a lane on this node: "+l.BlockedWhy())
		if strings.Contains(l.BlockedWhy(), "devices") { // a leftover allocation may hold just these GPUs, so prefer the node's other GPUs
			ln.nodes.AddFaults(l.UUIDs())
		}
	}
	ln.stopper.failLane(l, kind, why)
}

// blockedByGrowth reports whether Nomad might place a lane that has only the memory that its gang needs. It is never
// true twice in a row.
func blockedByGrowth(g *gangs.Gang, l *lanes.Lane) bool {
	grew := l.Record().ExtraMiB != 0 && l.Need().MemoryMiB > g.Spec().MemberNeed.MemoryMiB
	return grew && strings.Contains(l.BlockedWhy(), "memory") && g.PreviousFailure() != failure.LaneTooLarge
}

// overridesFailure classifies an attempt that Nomad could not place with the gang's overrides.
func overridesFailure(g *gangs.Gang, why string) (failure.Kind, string) {
	o := g.Spec().Overrides
	if len(o.Volumes) == 0 || !strings.Contains(why, "missing compatible host volumes") {
		return failure.NodeUnfit, why
	}
	why += "; a dynamic host volume must be ready, in gangd's namespace, and have a capability with the gang's access_mode and attachment_mode"
	switch {
	case o.HasExclusiveVolume(): // never fatal, because the other writer will finish
		why += ", and no other writer"
	case failure.NodeUnfit.Streak(g.Attempts())+1 >= maxVolumeMismatches:
		return failure.Fatal, why
	}
	return failure.NodeUnfit, why
}

// takenPort returns the name of the gang's fixed port for which Nomad has blocked the lane, or "".
func (ln *launcher) takenPort(l *lanes.Lane) string {
	g := ln.gangs.OfRun(l.Run())
	if g == nil || g.Spec().Overrides == nil {
		return ""
	}
	ports := g.Spec().Overrides.Ports
	for _, name := range step.SortedKeys(ports) {
		if strings.Contains(l.BlockedWhy(), fmt.Sprintf("port collision gangd_%s=%d)", name, ports[name])) {
			return name
		}
	}
	return ""
}

// portFailure classifies an attempt that found the named port taken.
func (ln *launcher) portFailure(g *gangs.Gang, l *lanes.Lane, name string) (failure.Kind, string) {
	why := fmt.Sprintf("port %d (%s) is taken on %s", g.Spec().Overrides.Ports[name], name, ln.nodes.Name(l.Node()))
	if failure.PortTaken.Streak(g.Attempts())+1 < maxPortCollisions {
		return failure.PortTaken, why
	}
	return failure.Fatal, fmt.Sprintf("%s, and %d attempts in a row found a port taken: choose another port, or 0 for a free one", why, maxPortCollisions)
}

// variableUnreadable fails a gang whose lane cannot read a Nomad variable, without waiting for ready_timeout. It does
// nothing if another lane has started from the same template version, which shows that the template works.
func (ln *launcher) variableUnreadable(l *lanes.Lane) {
	problem := fmt.Sprintf("Nomad variable %s is missing or access is denied", l.MissingVariable())
	g := ln.gangs.ActiveOfRun(l.Run())
	if g == nil || slices.ContainsFunc(ln.lanes.All(), func(other *lanes.Lane) bool {
		return other.Allocation() != "" && other.Template() == l.Template() && other.TemplateVersion() == l.TemplateVersion()
	}) {
		return
	}
	ln.templates.RecordFault(l.Template(), problem, variableRemedy)
	ln.stopper.Fail(g, failure.TemplateBroken, problem+"; "+variableRemedy, l)
}
