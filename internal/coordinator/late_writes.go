package coordinator

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/gang"
)

const lateWritesWarning = "an attempt of this tenant was given up before its node confirmed its end: " +
	"unless that node reboots, its unflushed writes can overwrite newer data on shared storage"

// warnOfLateWrites precedes the successor or rerun of a writer whose end is unconfirmed. If its node has lost the
// file server too, only a reboot keeps the kernel from sending its dirty pages later.
func (st *stopper) warnOfLateWrites(l *lanes.Lane) {
	g := st.gangs.OfRun(l.Run())
	if g != nil && g.Unfinished(l) && l.WritesVolume() && l.Order() != lanes.OrderNone {
		st.step.Note("a replaced lane may have unflushed writes to shared storage; reboot its node to discard them",
			"lane", l.ID(), "gang", g.ID(), "node", st.nodes.Name(l.Node()))
		st.lanes.MayWriteLate(l, g.Tenant())
		for _, writer := range st.lanes.All() { // l, and any rerun that has started already
			if !writer.WritesVolume() {
				continue
			}
			if of := st.gangs.OfRun(writer.Run()); of != nil && of.Tenant() == g.Tenant() && (of == g || !of.State().Terminal()) {
				st.gangs.WarnOfOutput(of, lateWritesWarning)
			}
		}
	}
}

// warnOfLateWriters warns a starting writer, which may use the same files as any earlier gang of its tenant.
func (ln *launcher) warnOfLateWriters(g *gangs.Gang) {
	sameTenant := func(l *lanes.Lane) bool { return l.LateWriter() == g.Tenant() }
	if slices.ContainsFunc(g.Lanes(), (*lanes.Lane).WritesVolume) && slices.ContainsFunc(ln.lanes.LateWriters(), sameTenant) {
		ln.gangs.WarnOfOutput(g, lateWritesWarning)
	}
}

func (v View) lateWriterConditions() (out []gang.Condition) {
	for _, l := range v.core.lanes.LateWriters() {
		c := gang.Condition{
			Where:   v.core.nodes.Name(l.Node()),
			Problem: fmt.Sprintf("it may hold unflushed writes of tenant %s, which can overwrite newer data on shared storage", l.LateWriter()),
			Remedy:  "reboot it before it reaches the file server again, or purge it from Nomad if the machine is gone",
		}
		if !slices.Contains(out, c) {
			out = append(out, c)
		}
	}
	return out
}
