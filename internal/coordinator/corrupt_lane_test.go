package coordinator

import (
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

// If a lane's record is corrupted while gangd is down, the whole gang stops. It restarts elsewhere, or on the same
// nodes once its keepers are gone.
func TestFailover_RestartsGangWithCorruptLane(t *testing.T) {
	for _, c := range []struct {
		name  string
		state gang.State
		nodes int
	}{{"running", gang.Running, 4}, {"running, and no other nodes", gang.Running, 2}, {"launching", gang.Launching, 4}} {
		t.Run(c.name, func(t *testing.T) {
			w := readyWorld(t, 7, c.nodes, 2)
			id := w.submit(simSpec(16, 8))
			w.until(2, "placed", func() bool { return w.state(id) == c.state })
			member := w.core.gangs.Get(id).Members()[1]
			key := gang.LaneKey(member.Node, member.Lane)
			w.kv[key] = []byte(`{"v":1,"state":`)
			w.startTerm(2)
			if g, l := w.core.gangs.Get(id), w.core.lanes.Get(member.Lane); g.State() != gang.Preempting && g.State() != gang.Queued || l.State() != gang.LaneLost {
				t.Errorf("the gang is %s, its lane %s", g.State(), l.State())
			}
			held := w.now.Add(simLease)
			w.until(2, "second attempt", func() bool {
				if _, refused := w.keepers[member.Lane]; refused && w.now.After(held) {
					t.Fatal("the keeper of the corrupt lane still runs after its lease")
				}
				if _, lives := w.keepers[member.Lane]; lives && w.core.engine.Cluster().Node(member.Node).Free().Count() > 0 {
					t.Fatal("the engine counts GPUs as free while a keeper uses them")
				}
				return w.core.gangs.Get(id).Attempt() == 2 && w.state(id) == gang.Running
			})
			w.until(2, "success", func() bool { return w.state(id) == gang.Succeeded && w.core.lanes.Count() == 0 })
			if g := w.core.gangs.Get(id).Record(); g.Failures != 0 || w.kv[key] != nil {
				t.Errorf("failures %d, the lane's record %s", g.Failures, w.kv[key])
			}
		})
	}
}
