package coordinator

import (
	"slices"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/nodes"
	"github.com/gangd/gangd/internal/gang"
)

// relieveDisk applies a driver plugin's disk pressure report, and stops the gang that filled the disk, if any.
func (st *stopper) relieveDisk(uuids []string, p nodes.DiskPressure) {
	st.disks.SetHost(uuids, p, st.lanes.Get(p.Lane))
	if p.Problem == "" {
		return
	}
	onNode := st.lanes.Holding(uuids)
	// Do not stop the gang that filled the disk while the node has idle lanes. They close on the next tick, which may
	// free enough space, and the node then reports again.
	p.Offender = p.Offender && !slices.ContainsFunc(onNode, func(l *lanes.Lane) bool {
		return l.Gang() == "" && l.Connected() && !l.Abandoned() && (l.State() == gang.LaneIdle || l.State() == gang.LaneClosing)
	})
	for _, l := range onNode {
		g := st.gangs.ActiveOfRun(l.Run())
		isOffender := st.disks.Observe(l, p)
		if isOffender && g != nil {
			kind, why, _ := st.disks.Explain(g)
			st.Fail(g, kind, why, l)
		}
	}
}

// blameDisk corrects the cause of an attempt that failed under disk pressure. It is called after all of the attempt's
// lanes have reported.
func (st *stopper) blameDisk(g *gangs.Gang) {
	switch kind, why, l := st.disks.Explain(g); {
	case kind == "" || !g.SpentRetry() || g.EndedAttempt().Failure == string(failure.DiskExceeded):
	case kind == failure.DiskExceeded:
		st.gangs.CorrectCause(g, l, kind, why+"; "+g.Why())
		st.gangs.AvoidNode(g, l.Node())
	default:
		st.gangs.CorrectAndRefund(g, l, kind, why+"; "+g.Why())
	}
}
