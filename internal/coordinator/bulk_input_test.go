package coordinator

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// A scheduling round covers the whole cluster. After an overload or a failover, one list can report a thousand ended
// lanes. A leader that ran one round per lane would lose its lock before finishing, and the next leader would start
// with the same list.
func TestBulkInput_NeedsFewSchedulingRounds(t *testing.T) {
	const nodes, maxRounds = 25, 3 // rounds: one for the input, one for its consequences, and one to start gangs
	for name, input := range map[string]func(*world) msg.Input{
		"lanes that ended": func(w *world) msg.Input {
			var jobs []msg.LaneJob
			for _, l := range w.core.lanes.All() {
				jobs = append(jobs, msg.LaneJob{Job: l.Job(), Lane: l.ID(), Allocation: "a", Ended: true, Message: "exit code 1"})
			}
			return msg.LaneJobsListed{Jobs: jobs}
		},
		"jobs that are gone": func(w *world) msg.Input {
			for _, l := range w.core.lanes.All() {
				w.core.lanes.MarkOpened(l, w.version)
			}
			w.now = w.now.Add(blockedLaneTimeout + time.Second)
			return msg.LaneJobsListed{}
		},
		"nodes that are down": func(w *world) msg.Input {
			var views []msg.NodeView
			for i, n := range w.nodes {
				n.dead = true
				views = append(views, w.nodeView(i, nodes))
			}
			return msg.NodesListed{Nodes: views}
		},
		"a host that stayed silent": func(w *world) msg.Input {
			w.send(msg.HostSilent{UUIDs: w.nodes[0].uuids})
			w.now = w.now.Add(reconnectGrace)
			return msg.Tick{}
		},
		"deadlines": func(w *world) msg.Input {
			w.now = w.now.Add(time.Hour)
			return msg.Tick{}
		},
	} {
		w := readyWorld(t, 80, nodes, nodes)
		for range 8 * nodes {
			w.submit(simSpec(1, 1))
		}
		before := w.core.lanes.Count()
		decisions := 0
		events := 0
		w.onRound = func(ev scheduler.Event) {
			decisions++
			all, _ := ev.(scheduler.Together)
			events += len(all)
		}
		checkChargesAreAtomic(t, w.core.Step(w.now, input(w)).Batches)
		if before != 8*nodes || events < 8 || decisions > maxRounds {
			t.Errorf("%s: with %d lanes the engine ran %d rounds for %d events, want at most %d rounds", name, before, decisions, events, maxRounds)
		}
	}
}

// checkChargesAreAtomic checks that a lane is marked as charged in the same transaction that updates its tenant's account.
func checkChargesAreAtomic(t *testing.T, batches []gang.Batch) {
	t.Helper()
	charged := make(map[string]bool)
	for i, b := range batches {
		for _, change := range b {
			var l gang.Lane
			if strings.HasPrefix(change.Key, "lanes/") && change.Value != nil {
				if err := json.Unmarshal(change.Value, &l); err != nil {
					t.Fatal(err)
				}
			}
			if !l.Charged || charged[change.Key] {
				continue
			}
			charged[change.Key] = true
			if !slices.ContainsFunc(b, func(c gang.Change) bool { return c.Key == gang.AccountKey(l.Tenant) }) {
				t.Errorf("batch %d of %d charges lane %s, and not its tenant %s", i+1, len(batches), l.ID, l.Tenant)
			}
		}
	}
}
