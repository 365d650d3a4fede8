package coordinator

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// NotOwned says of the first of a lane and GPUs that belongs to another node whose it is. After
// a change of leaders the lanes' records alone tell what their nodes are called.
func (v View) NotOwned(who string, lane gang.LaneID, uuids []string) string {
	is := func(id, name string) bool { return who == id || who == name || who == v.core.nodes.Name(id) }
	if l := v.core.lanes.get(lane); l != nil && !is(l.rec.Node, l.rec.NodeName) {
		return fmt.Sprintf("lane %s is on %s", lane, v.core.nodes.Name(l.rec.Node))
	}
	for _, u := range uuids {
		if shown := v.core.nodes.Showing(u); len(shown) > 0 && !slices.ContainsFunc(shown, func(id string) bool { return is(id, id) }) {
			return fmt.Sprintf("GPU %s belongs to %s", u, v.core.nodes.Name(shown[0]))
		}
		if l := v.core.lanes.holder(u); l != nil && !is(l.rec.Node, l.rec.NodeName) {
			return fmt.Sprintf("GPU %s belongs to %s", u, v.core.nodes.Name(l.rec.Node))
		}
	}
	return ""
}

// spokenOf is the run that a keeper's word may change.
func spokenOf(in keeperWord) Run {
	switch in := in.(type) {
	case KeeperStage:
		return in.Run
	case KeeperStep:
		return in.Run
	case KeeperSaved:
		return in.Run
	case KeeperMissed:
		return in.Run
	case KeeperCommitted:
		return in.Run
	case KeeperResult:
		return in.Run
	case KeeperError:
		return in.Run
	case KeeperRankExit:
		return in.Run
	}
	return Run{}
}

// foreign reports whether a lane has no part in the present attempt of a gang.
func (t *gangTable) foreign(l *lane, r Run) bool {
	g := t.ofRun(r)
	return g != nil && len(g.rec.Members) > 0 && !slices.ContainsFunc(g.rec.Members, func(m gang.Member) bool { return m.Lane == l.rec.ID })
}
