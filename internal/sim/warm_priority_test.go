package sim

import (
	"cmp"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim/soak"
)

// modelWorkload returns a workload with one-node production gangs of three models, and no min_share.
func modelWorkload(t *rapid.T) *workload {
	w := newWorkload(t, rapid.IntRange(2, 6).Draw(t, "nodes"), 0)
	w.end = 8 * longestRun
	for i := range w.scenario.Rules.Tiers {
		w.scenario.Rules.Tiers[i].MinShare = 0
	}
	for i, demand := range []float64{0.5, 0.3, 0.1} {
		w.addModel(tenantNames[i])
		w.addModelStream("production", tenantNames[i], demand, 8)
	}
	return w
}

func (w *workload) addModelStream(tier, model string, demand float64, sizes ...int) {
	kinds := w.drawKinds("a", tier, w.gpus(), true, sizes...)
	for _, k := range kinds {
		k.spec.Model = model
	}
	w.addStream(kinds, demand)
}

// observedEngine calls a function after each decision.
type observedEngine struct {
	*scheduler.Engine
	observe func(*scheduler.Engine, []scheduler.Decision, time.Time)
	events  int
}

func (e *observedEngine) Apply(event scheduler.Event, now time.Time) ([]scheduler.Decision, error) {
	decisions, err := e.Engine.Apply(event, now)
	e.observe(e.Engine, decisions, now)
	e.events++
	return decisions, err
}

func (w *workload) observe(f func(*scheduler.Engine, []scheduler.Decision, time.Time)) (events int) {
	e := &observedEngine{Engine: scheduler.New(w.scenario.Rules), observe: f}
	if _, err := Run(w.scenario, e, Options{Until: w.end, Brief: true}, func(Record) error { return nil }); err != nil {
		w.Fatal(err)
	}
	return e.events
}

// A lower tier gets a node only if no pending gang of a higher tier would begin its work sooner there.
func TestWarmLanes_RespectTierPriority(t *testing.T) {
	soak.Check(t, 5_000, func(t *rapid.T) int {
		w := modelWorkload(t)
		w.scenario.Rules.Policy.NoPreemption = true
		production := w.scenario.Gangs
		w.addModelStream("background", rapid.SampledFrom([]string{"", tenantNames[0], tenantNames[2]}).Draw(t, "model"), 0.5, 8, 16, w.gpus())
		background := make(map[gang.ID]bool)
		for _, g := range w.scenario.Gangs[len(production):] {
			background[g.ID] = true
		}
		return w.observe(func(e *scheduler.Engine, decisions []scheduler.Decision, now time.Time) {
			for _, d := range decisions {
				start, ok := d.(scheduler.Start)
				if !ok || !background[start.ID] {
					continue
				}
				for _, g := range production {
					if due, _, _ := e.ExpectedTimes(g.ID, now); e.IsPending(g.ID) && (due.IsZero() || due.Sub(now) >= e.Load(g.Spec.Model)) {
						t.Fatalf("at %s, background gang %s started before production gang %s, whose expected start is %s", now, start.ID, g.ID, due)
					}
				}
			}
		})
	})
}

// A gang waits beside an idle node for at most one load time. It waits for a second one only while loading would be
// slower than waiting. The scheduler reconsiders a waiting gang once a second, so it may act a second late.
func TestWarmLanes_BoundTheWaitBesideAnIdleNode(t *testing.T) {
	soak.Check(t, 5_000, func(t *rapid.T) int {
		w := modelWorkload(t)
		for i := range w.scenario.Rules.Models {
			w.scenario.Rules.Models[i].MinWarm = 0
		}
		type pair struct{ gang, node int }
		var since map[pair]time.Time
		dueSoon := make(map[gang.ID]bool)
		return w.observe(func(e *scheduler.Engine, _ []scheduler.Decision, now time.Time) {
			for p, at := range since {
				g := w.scenario.Gangs[p.gang]
				waited := now.Sub(at) - time.Second
				if waited > 2*e.Load(g.Spec.Model) || waited > e.Load(g.Spec.Model) && !dueSoon[g.ID] {
					t.Fatalf("gang %s has waited beside idle node %d for %s, too long to save a load of %s", g.ID, p.node, now.Sub(at), e.Load(g.Spec.Model))
				}
			}
			next := make(map[pair]time.Time)
			for n := range e.Cluster().FreeNodes() {
				for i, g := range w.scenario.Gangs {
					if p := (pair{i, n.Index()}); e.IsPending(g.ID) {
						next[p] = cmp.Or(since[p], now)
						due, _, _ := e.ExpectedTimes(g.ID, now)
						dueSoon[g.ID] = !due.IsZero() && due.Sub(now) < e.Load(g.Spec.Model)
					}
				}
			}
			since = next
		})
	})
}
