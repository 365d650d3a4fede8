package warmups

import (
	"iter"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

var (
	now          = time.Unix(1000, 0)
	wide, narrow = &gang.Spec{Model: "wan", GPUs: 8}, &gang.Spec{Model: "wan", GPUs: 2}
)

// newTestPlanner returns a planner and a state for a model with min_warm = 2. Most of the model's past gangs had 8 GPUs.
func newTestPlanner(lanes ...Lane) (*Planner, State) {
	p := New()
	p.Declare(catalog.Declaration{})
	return p, State{
		Now: now, Models: []scheduler.Model{{Name: "wan", MinWarm: 2}}, LaneIdle: time.Minute,
		Lanes:     func(string) iter.Seq[Lane] { return slices.Values(lanes) },
		Succeeded: slices.Values([]*gang.Spec{wide, wide, narrow}),
	}
}

func idleLane(id gang.LaneID, gpus int, age time.Duration) Lane {
	return Lane{ID: id, Model: "wan", GPUs: gpus, State: gang.LaneIdle, Loaded: true, IdleUntil: now.Add(-age)}
}

func TestReconcile_RequestsMissingLanesOnce(t *testing.T) {
	p, s := newTestPlanner(idleLane("a", 8, 0), idleLane("b", 2, 0))
	if got, _ := p.Reconcile(s); len(got) != 1 || got[0].Count != 1 || got[0].Spec.GPUs != 8 {
		t.Fatalf("got %+v, want one gang of 8 GPUs", got)
	}
	s.Now = now.Add(MinWarmInterval)
	if got, _ := p.Reconcile(s); len(got) != 0 {
		t.Errorf("got %+v while a request is in flight, want no new request", got)
	}
	p.RecordSubmission("wan", "queue is full")
	if got, _ := p.Reconcile(s); len(got) != 1 {
		t.Errorf("got %+v, want a retry", got)
	}
}

func TestReconcile_NeedsOldestQueuedGangs(t *testing.T) {
	p, s := newTestPlanner(idleLane("a", 8, 0))
	s.Gangs = []Gang{{ID: "old", Spec: wide, State: gang.Queued}, {ID: "new", Spec: wide, State: gang.Queued}}
	if requests, needed := p.Reconcile(s); len(requests) != 0 || !maps.Equal(needed, map[gang.ID]bool{"old": true}) {
		t.Errorf("requests %+v, needed %v; want only the old gang", requests, needed)
	}
}

func TestReconcile_Backoff(t *testing.T) {
	for g, want := range map[*Gang]int{
		{State: gang.Failed, Ended: now}:                    0,
		{State: gang.Failed, Ended: now.Add(-Backoff)}:      1,
		{State: gang.Cancelled, Ended: now}:                 0,
		{State: gang.Cancelled, Ended: now, Why: Withdrawn}: 1,
	} {
		p, s := newTestPlanner()
		g.Spec = wide
		s.Gangs = []Gang{*g}
		if got, _ := p.Reconcile(s); len(got) != want {
			t.Errorf("after %+v: %d requests, want %d", g, len(got), want)
		}
	}
}

func TestKeeps_MostRecentlyUsedOfCommonShape(t *testing.T) {
	lanes := []Lane{idleLane("old", 8, time.Hour), idleLane("a", 8, time.Minute), idleLane("b", 8, time.Second), idleLane("narrow", 2, 0)}
	p, s := newTestPlanner(lanes...)
	p.Reconcile(s)
	for i, want := range []bool{false, true, true, false} {
		if got := p.Keeps(lanes[i], 2, func(string) int { return len(lanes) }); got != want {
			t.Errorf("lane %s: kept is %t, want %t", lanes[i].ID, got, want)
		}
	}
}

func TestUnusable_NodeStates(t *testing.T) {
	faulty := &cluster.Node{Spec: cluster.Spec{Schedulable: true, GPUs: []cluster.GPU{{Index: 0, Healthy: true}, {Index: 1}}}}
	for name, c := range map[string]struct {
		node *cluster.Node
		gpu  int
		want bool
	}{
		"gone":          {nil, 0, true},
		"unschedulable": {&cluster.Node{}, 0, true},
		"silent":        {&cluster.Node{Spec: cluster.Spec{State: client.NodeSilent}}, 0, false},
		"healthy GPU":   {faulty, 0, false},
		"unhealthy GPU": {faulty, 1, true},
	} {
		if got := Unusable(c.node, []int{c.gpu}); (got != "") != c.want {
			t.Errorf("%s: Unusable() = %q, want the opposite outcome", name, got)
		}
	}
}
