package coordinator

import (
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/gang"
)

// awaitLostWriter delays the restart of a lane's gang, if its tier sets lost_writer_wait and the lane may have
// written to a file server. A node that reconnects to its file server flushes its cached writes, even those of killed
// processes, and could overwrite the next attempt's files. Call it before giving up on a lane whose keeper has not
// reported its exit.
func (st *stopper) awaitLostWriter(l *lanes.Lane) {
	g := st.gangs.OfRun(l.Run())
	if g == nil || !l.MayWriteToFileServer() {
		return
	}
	mayRestart := g.State().Placed() && g.State() != gang.Finishing && g.State() != gang.Stopping
	if !mayRestart || !g.HasUnfinishedMemberOn(l) || st.queue.LostWriterWait(g) == 0 {
		return
	}
	uuids := l.UUIDs()
	st.queue.HoldForLostWriter(g, gang.LostWriter{
		Lane:     l.ID(),
		Node:     l.Node(),
		NodeName: st.nodes.Name(l.Node()),
		UUIDs:    uuids[:min(2, len(uuids))],
		Since:    gang.Millis(st.step.Now()),
	})
}

// confirmLostWriters applies a driver plugin's list of live lanes to the gangs that wait for its host.
func (c *Core) confirmLostWriters(uuids []string, live []gang.LaneID) {
	if len(uuids) == 0 {
		return
	}
	node, _, _ := c.nodes.Locate(uuids[0])
	c.queue.ConfirmWriters(node, uuids, live)
}
