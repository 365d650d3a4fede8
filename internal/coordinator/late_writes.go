package coordinator

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/gang"
)

const lateWritesWarning = "an attempt of this tenant was given up before its node confirmed its end: " +
	"if that node reconnects without a reboot, or has done so, its unflushed writes can overwrite newer data on shared storage"

const unfencedStartWarning = "it started before a cancelled gang was flushed: " +
	"if both use the same files on shared storage, that gang's writes can overwrite newer data"

// warnOfLateWrites precedes the successor or rerun of a writer whose end is unconfirmed. If its node has lost the
// file server too, only a reboot keeps the kernel from sending its dirty pages later.
func (st *stopper) warnOfLateWrites(l *lanes.Lane) {
	g := st.gangs.OfRun(l.Run())
	if g == nil || !g.Unfinished(l) || !l.SharesFiles(g.Spec()) || l.Order() == lanes.OrderNone {
		return
	}
	st.step.Note("a lost lane may have unflushed writes to shared storage; reboot its node to discard them",
		"lane", l.ID(), "gang", g.ID(), "node", st.nodes.Name(l.Node()))
	if len(g.Unfenced()) == 0 {
		st.gangs.WarnOfOutput(g, lateWritesWarning)
	}
	if !st.lanes.HasLateWriter(g.Tenant()) { // otherwise its running writers have the warning already
		for _, writer := range st.lanes.All() {
			if of := st.gangs.OfRun(writer.Run()); of != nil && writer.SharesFiles(of.Spec()) && of != g && of.Tenant() == g.Tenant() && !of.State().Terminal() {
				st.gangs.WarnOfOutput(of, lateWritesWarning)
			}
		}
	}
	st.lanes.MayWriteLate(l, g.Tenant())
}

// requeuedBehindPredecessor keeps a writer from starting if it was placed before its hold began, or appeared to be isolated.
func (ln *launcher) requeuedBehindPredecessor(g *gangs.Gang) bool {
	writes := func(l *lanes.Lane) bool { return l.WritesRemotely(g.Spec()) }
	if g.State() != gang.Launching || g.Lanes()[0].Stage() >= lanes.Accepted || !slices.ContainsFunc(g.Lanes(), writes) {
		return false
	}
	if ln.queue.WritesRemotely(g); ln.queue.UnfencedPredecessor(g) == nil {
		return false
	}
	ln.stopper.stop(g, gang.Preempting, "", "a cancelled gang may have unflushed writes to the same storage", nil)
	return true
}

// warnOfLateWriters warns a starting writer, which may use the same files as any earlier gang of its tenant.
func (ln *launcher) warnOfLateWriters(g *gangs.Gang) {
	if slices.ContainsFunc(g.Lanes(), func(l *lanes.Lane) bool { return l.SharesFiles(g.Spec()) }) && ln.lanes.HasLateWriter(g.Tenant()) {
		ln.gangs.WarnOfOutput(g, lateWritesWarning)
	}
	if slices.ContainsFunc(g.Lanes(), func(l *lanes.Lane) bool { return l.WritesRemotely(g.Spec()) }) && ln.queue.StartsUnfenced(g) {
		ln.gangs.WarnOfOutput(g, unfencedStartWarning)
	}
}

func (v View) lateWriterConditions() (out []gang.Condition) {
	seen := make(map[gang.Condition]bool)
	for _, l := range v.core.lanes.All() {
		if l.LateWriter() == "" {
			continue
		}
		c := gang.Condition{
			Where:   v.core.nodes.Name(l.Node()),
			Problem: fmt.Sprintf("it may hold unflushed writes of tenant %s, which can overwrite newer data on shared storage", l.LateWriter()),
			Remedy: "if another gang or attempt has used the same files since, reboot it before it reaches the file server again; " +
				"otherwise reconnect it, or purge it from Nomad if the machine is gone; held gangs also need a forced release",
		}
		if !seen[c] {
			out, seen[c] = append(out, c), true
		}
	}
	return out
}
