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

// A decision is on the whole cluster. After an overload, or in a new term, one list tells of
// a thousand lanes that have ended: who decides on each of them alone loses the lock
// before it is through, and the next leader begins with the same list.
func TestNewsOfManyIsDecidedOnAtOnce(t *testing.T) {
	const nodes, most = 25, 3 // decisions: what was told, what that led to, and who starts
	for name, news := range map[string]func(*world) msg.Input{
		"lanes that ended": func(w *world) msg.Input {
			var jobs []msg.LaneJob
			for _, l := range w.core.lanes.All() {
				jobs = append(jobs, msg.LaneJob{Job: l.Job(), Lane: l.ID(), Allocation: "a", Ended: true, Message: "exit code 1"})
			}
			return msg.LaneJobsListed{Jobs: jobs}
		},
		"jobs that are gone": func(w *world) msg.Input {
			for _, l := range w.core.lanes.All() {
				w.core.lanes.Opened(l, w.version)
			}
			w.now = w.now.Add(blockedAfter + time.Second)
			return msg.LaneJobsListed{}
		},
		"nodes that are down": func(w *world) msg.Input {
			var views []msg.NodeView
			for i, n := range w.nodes {
				n.dead = true
				views = append(views, w.view(i, nodes))
			}
			return msg.NodesListed{Nodes: views}
		},
		"a host that stayed silent": func(w *world) msg.Input {
			w.tell(msg.HostSilent{UUIDs: w.nodes[0].uuids})
			w.now = w.now.Add(reconnectGrace)
			return msg.Tick{}
		},
		"deadlines": func(w *world) msg.Input {
			w.now = w.now.Add(time.Hour)
			return msg.Tick{}
		},
	} {
		w := ready(t, 80, nodes, nodes)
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
		chargedWhole(t, w.core.Step(w.now, news(w)).Batches)
		if before != 8*nodes || events < 8 || decisions > most {
			t.Errorf("%s: with %d lanes the engine decided %d times on %d events, at most %d times are needed", name, before, decisions, events, most)
		}
	}
}

// chargedWhole: what a lane's tenant pays, and that it has been charged, become durable together.
func chargedWhole(t *testing.T, batches []gang.Batch) {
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
