package coordinator

import (
	"slices"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

// needsFence reports whether a lane's writes to a file server could arrive after those of its gang's next attempt, or of a later gang.
// A node that has lost that server sends its dirty pages when it reconnects, even those of frozen or killed processes.
func (st *stopper) needsFence(l *lanes.Lane) bool {
	g := st.gangs.OfRun(l.Run())
	if g == nil || l.Order() == lanes.OrderNone || l.State() == gang.LaneClosed || l.Abandoned() || !l.WritesRemotely(g.Spec()) {
		return false
	}
	if l.LateWriter() != "" && !l.Connected() { // already awaited or waived
		return false
	}
	// A keeper flushes before it reports success, and a video's state is in the blob store.
	unflushed := g.State().Placed() && g.State() != gang.Finishing && g.Unfinished(l)
	return unflushed && policy.Governs(g.Spec()) && !st.engine.Tier(g.Tier()).RestartUnfenced
}

// awaitFence holds the gang of a lane that ends without its keeper's confirmation of a flush.
func (st *stopper) awaitFence(l *lanes.Lane) {
	if !st.needsFence(l) {
		return
	}
	uuids := l.UUIDs()
	st.queue.AwaitFence(st.gangs.OfRun(l.Run()), gang.UnfencedLane{
		Lane: l.ID(), NodeName: st.nodes.Name(l.Node()), UUIDs: uuids[:min(2, len(uuids))], GoneAt: st.goneAt(uuids),
	})
}

// holdSuccessors counts the lanes of a cancelled gang as unfenced at once, because its replacement may be submitted before they close.
func (st *stopper) holdSuccessors(g *gangs.Gang) {
	for _, l := range g.Lanes() {
		if l.Run() == g.Run() {
			st.awaitFence(l)
		}
	}
	st.queue.CancelUnfenced(g)
}

// flushed applies a closing keeper's confirmation.
func (st *stopper) flushed(l *lanes.Lane) {
	if g := st.gangs.OfRun(l.Run()); g != nil {
		st.fence(g, isLane(l))
	}
}

func isLane(l *lanes.Lane) func(gang.UnfencedLane) bool {
	return func(u gang.UnfencedLane) bool { return u.Lane == l.ID() }
}

// goneAt returns gang.UnfencedLane.GoneAt. Each hello of a machine that outlives its deadline postpones it.
func (st *stopper) goneAt(uuids []string) int64 {
	at := st.nodes.TerminatesAt(uuids)
	if at.IsZero() {
		return 0
	}
	if !st.nodes.Silent(uuids) {
		at = step.Latest(at, st.step.Now())
	}
	return gang.Millis(at.Add(gang.TerminationMargin))
}

func (st *stopper) fence(g *gangs.Gang, match func(gang.UnfencedLane) bool) {
	if st.queue.Fence(g, match) {
		st.settle(g)
	}
}

const discardedWritesWarning = "an attempt ended without a verified flush: what it wrote to shared storage without fsync may be missing"

// fenceUnverified is for lanes that have no writes left, although a reboot or a write error may have discarded some.
func (st *stopper) fenceUnverified(g *gangs.Gang, match func(gang.UnfencedLane) bool) {
	if slices.ContainsFunc(g.Unfenced(), match) {
		st.gangs.WarnOfOutput(g, discardedWritesWarning)
		st.fence(g, match)
	}
}

// fenceTerminated ends the waits for spot machines that are gone by now.
func (st *stopper) fenceTerminated() {
	for _, g := range st.queue.AwaitingFence() {
		st.fenceUnverified(g, func(u gang.UnfencedLane) bool { return u.GoneAt != 0 && u.GoneAt <= gang.Millis(st.step.Now()) })
	}
}

// confirmFences applies a host's list of the lanes that may have processes or unflushed writes.
// A node's removal from Nomad confirms nothing, because Nomad also forgets nodes that are only cut off.
func (st *stopper) confirmFences(uuids []string, live []gang.LaneID) {
	onHost := func(uuid string) bool { return slices.Contains(uuids, uuid) }
	for _, g := range st.queue.AwaitingFence() {
		st.fenceUnverified(g, func(u gang.UnfencedLane) bool {
			return slices.ContainsFunc(u.UUIDs, onHost) && !slices.Contains(live, u.Lane)
		})
		for _, u := range g.Unfenced() {
			if slices.ContainsFunc(u.UUIDs, onHost) {
				u.GoneAt = st.goneAt(uuids)
				st.queue.AwaitFence(g, u)
			}
		}
	}
}

// waiveFences ends the wait of a gang that is released by force. Lanes that are stopping normally still have to flush.
func (st *stopper) waiveFences(g *gangs.Gang) {
	waived := func(u gang.UnfencedLane) bool {
		return g.State().Terminal() || !g.BlocksSuccessors() || g.Unreachable(u)
	}
	for _, u := range g.Unfenced() {
		if l := st.lanes.Get(u.Lane); l != nil && l.State() != gang.LaneClosed && waived(u) {
			st.lanes.MayWriteLate(l, g.Tenant()) // so that its loss does not renew the hold
			st.lanes.Retire(l)
		}
	}
	if st.queue.Fence(g, waived) {
		st.gangs.WarnOfOutput(g, lateWritesWarning)
	}
}

func (v View) fencingConditions() (out []gang.Condition) {
	for _, g := range v.core.queue.AwaitingFence() {
		if g.State() != gang.Queued && !g.EndAwaitsFence() && !g.BlocksSuccessors() {
			continue
		}
		for _, u := range g.Unfenced() {
			out = append(out, gang.Condition{Where: "gang " + string(g.ID()), Problem: g.FenceProblem(u), Remedy: u.Remedy(g.ID())})
		}
	}
	return slices.Compact(out) // members can share a node
}
