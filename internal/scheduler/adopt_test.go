package scheduler

import (
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// TakeOver simulates a failover: a new engine is rebuilt from the nodes and the running and pending gangs.
func (fz *fuzzer) TakeOver(t *rapid.T) {
	var all Together
	for _, n := range fz.e.Cluster().Nodes() {
		all = append(all, NodeSet{fz.e.state.Windows.Observed(n)})
	}
	for _, w := range fz.e.state.Windows.Planned {
		if w.Until.After(fz.now) {
			all = append(all, WindowSet{w})
		}
	}
	for _, id := range fz.running() {
		all = append(all, fz.adoptions(id)...)
	}
	for _, id := range slices.Sorted(maps.Keys(fz.waiting)) {
		g := *fz.gangs[id]
		g.Accepted = true
		all = append(all, Submit{g})
	}
	for _, tenant := range slices.Sorted(maps.Keys(fz.e.state.Ledger.Accounts())) {
		all = append(all, Past{tenant, fz.e.state.Ledger.Accounts()[tenant].Past})
	}
	past := fz.e.state.Ledger.Accounts()
	fz.e = New(fz.cfg)
	fz.twin = nil
	fz.stopping = make(map[gang.ID]Stop)
	must(t, fz.applyTimed(t, timedEvent{at: fz.now, ev: all, failover: true}))
	for name, tenant := range fz.e.state.Ledger.Accounts() {
		if old := past[name]; old != nil && old.Past != tenant.Past {
			t.Fatalf("tenant %s had a past usage of %f before the failover, and %f after it", name, old.Past, tenant.Past)
		}
	}
}

// adoptions returns an Adopt event for each of a gang's attempts that holds GPUs.
func (fz *fuzzer) adoptions(id gang.ID) []Event {
	var out []Event
	for attempt := range fz.gangs[id].Attempt + 1 {
		ev := Adopt{Gang: *fz.gangs[id], Began: fz.began[id], Ending: attempt < fz.gangs[id].Attempt || fz.waiting[id], Placement: make(gang.Placement, 4)}
		ev.Gang.Attempt = attempt
		for i := range ev.Placement {
			ev.Placement[i] = fz.placed[Seat{ID: id, Attempt: attempt, Member: i}]
			if fz.held[Seat{ID: id, Attempt: attempt, Member: i}].Node != "" {
				ev.Held = append(ev.Held, i)
			}
		}
		ev.Placement = slices.DeleteFunc(ev.Placement, func(m gang.Member) bool { return m.Node == "" })
		if len(ev.Held) > 0 {
			out = append(out, ev)
		}
	}
	return out
}

func (fz *fuzzer) Began(t *rapid.T) {
	id := fz.pickRunning(t)
	if fz.waiting[id] {
		t.Skip("the gang is queued for another attempt")
	}
	must(t, fz.apply(t, Began{id, fz.gangs[id].Attempt}))
}

// Ending reports that the caller is stopping an attempt. The engine must not stop it again.
func (fz *fuzzer) Ending(t *rapid.T) {
	id := fz.pickRunning(t)
	if fz.waiting[id] {
		t.Skip("the gang is queued for another attempt")
	}
	if _, stops := fz.stopping[id]; !stops {
		fz.stopping[id] = Stop{}
	}
	must(t, fz.apply(t, Ending{id, fz.gangs[id].Attempt}))
}

func (fz *fuzzer) HoldOrRelease(t *rapid.T) {
	queue := fz.e.queuedIDs()
	if len(queue) == 0 {
		t.Skip("no gang is pending")
	}
	id := rapid.SampledFrom(queue).Draw(t, "gang")
	g := *fz.gangs[id]
	g.Held = !g.Held
	fz.gangs[id] = &g
	must(t, fz.apply(t, Hold{id, g.Held}))
}

// Reorder reverses the pending gangs of one tenant and tier.
func (fz *fuzzer) Reorder(t *rapid.T) {
	queue := fz.e.queuedIDs()
	if len(queue) < 2 {
		t.Skip("fewer than two gangs are pending")
	}
	of := fz.e.state.Queue.ByID[rapid.SampledFrom(queue).Draw(t, "gang")]
	var ev Reorder
	var seqs []uint64
	for _, id := range queue {
		if pending := fz.e.state.Queue.ByID[id]; pending.Tier == of.Tier && pending.Tenant == of.Tenant {
			ev = append(ev, Place{ID: id})
			seqs = append(seqs, pending.Seq)
		}
	}
	for i, seq := range slices.Backward(seqs) {
		at := &ev[len(ev)-1-i]
		at.Seq = seq
		g := *fz.gangs[at.ID]
		g.Seq = seq
		fz.gangs[at.ID] = &g
	}
	must(t, fz.apply(t, ev))
}

func testNode() cluster.Spec {
	n := cluster.Spec{ID: "n", Name: "n", Schedulable: true}
	for i := range 8 {
		n.GPUs = append(n.GPUs, cluster.GPU{UUID: string(rune('a' + i)), Index: i, Model: "H100", Healthy: true})
	}
	return n
}

func testGang(id gang.ID, seq uint64, gpus int) Gang {
	return Gang{ID: id, Seq: seq, Attempt: 1, Spec: &gang.Spec{Name: string(id), Tenant: "a", Tier: "production", GPUs: gpus, GPUsPerNode: gpus, Estimate: time.Hour}}
}

func newTestEngine(t *testing.T, at time.Time, events ...Event) *Engine {
	t.Helper()
	e := New(Config{Tiers: []Tier{{Name: "production", Priority: 2, Preempts: []string{"background"}}, {Name: "background"}}})
	for _, ev := range append([]Event{NodeSet{testNode()}}, events...) {
		if _, err := e.Apply(ev, at); err != nil {
			t.Fatal(err)
		}
	}
	return e
}

// An adopted run keeps its expected end, and can be preempted like a run that this engine started.
func TestAdopt_RunKeepsItsEndAndCanBePreempted(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	old := testGang("old", 1, 8)
	old.Spec.Tier = "background"
	began := now.Add(-20 * time.Minute)
	e := newTestEngine(t, now, Adopt{Gang: old, Placement: gang.Placement{{Node: "n", GPUs: []int{0, 1, 2, 3, 4, 5, 6, 7}}}, Held: []int{0}, Began: began, Ready: began})
	if at, ok := e.Next(); ok {
		t.Errorf("Next() = %s, want no wakeup without pending gangs", at)
	}
	same := testGang("same", 2, 8)
	same.Spec.Tier = "background"
	out, err := e.Apply(Submit{same}, now)
	if err != nil || len(out) != 2 || out[0] != (Reserve{ID: "same", Start: began.Add(time.Hour)}) {
		t.Errorf("decided %+v, %v", out, err)
	}
	out, err = e.Apply(Submit{testGang("new", 3, 8)}, now)
	if stop, ok := out[0].(Stop); err != nil || !ok || stop.ID != "old" || stop.For != "new" {
		t.Errorf("decided %+v, %v", out, err)
	}
	if _, err := e.Apply(Adopt{Gang: old, Placement: gang.Placement{{Node: "n", GPUs: []int{0}}}, Held: []int{0}}, now); err == nil {
		t.Error("adopting the same attempt twice succeeded, want an error")
	}
}

// An overdue stop does not postpone other gangs' reservations to the victim's original end.
func TestStop_OverdueDoesNotPostponeReservations(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	first := testGang("first", 1, 8)
	first.Spec.Tier = "background"
	e := newTestEngine(t, now, Submit{first}, Submit{testGang("second", 2, 8)}, Submit{testGang("third", 3, 8)})
	for range 5 {
		now = now.Add(700 * time.Millisecond)
		out, err := e.Apply(Tick{}, now)
		for _, d := range out {
			if r, ok := d.(Reserve); ok && r.Start.After(now.Add(time.Hour+5*time.Second)) {
				t.Errorf("at %s, got the reservation %+v, want a start within an hour", now, r)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if at, ok := e.Next(); !ok || !at.After(now) || at.After(now.Add(state.OverdueStopExtension)) {
		t.Errorf("Next() = %s, %t, want a time within OverdueStopExtension after %s", at, ok, now)
	}
}

// A run's expected end is computed from its Began event.
func TestBegan_MovesTheExpectedEnd(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	e := newTestEngine(t, now, Submit{testGang("first", 1, 8)})
	later := now.Add(time.Minute)
	if _, err := e.Apply(Began{"first", 1}, later); err != nil {
		t.Fatal(err)
	}
	out, err := e.Apply(Submit{testGang("second", 2, 8)}, later)
	if err != nil || out[0] != (Reserve{ID: "second", Start: later.Add(time.Hour)}) {
		t.Errorf("decided %+v, %v", out, err)
	}
	if _, err := e.Apply(Began{"first", 2}, later); err == nil {
		t.Error("Began for an unknown attempt succeeded, want an error")
	}
}

func TestHold_GangStartsOnlyWhenReleased(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	held := testGang("held", 1, 8)
	held.Held = true
	e := newTestEngine(t, now, Submit{held})
	out, err := e.Apply(Hold{"held", false}, now)
	if start, ok := out[0].(Start); err != nil || !ok || start.ID != "held" {
		t.Errorf("decided %+v, %v", out, err)
	}
	if _, err := e.Apply(Hold{"held", true}, now); err == nil {
		t.Error("holding a running gang succeeded, want an error")
	}
}

func TestReorder_SwapsQueuePositions(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	other := testGang("other", 3, 8)
	other.Spec.Tenant = "b"
	e := newTestEngine(t, now, Submit{testGang("runs", 1, 8)}, Submit{testGang("one", 2, 8)}, Submit{other}, Submit{testGang("two", 4, 8)})
	for _, wrong := range []Reorder{
		{{"one", 4}, {"two", 4}}, {{"one", 1}, {"two", 2}}, {{"one", 3}, {"other", 2}}, {{"one", 2}, {"runs", 1}}, {{"one", 2}, {"one", 2}},
	} {
		if _, err := e.Apply(wrong, now); err == nil {
			t.Errorf("Reorder %v succeeded, want an error", wrong)
		}
	}
	if _, err := e.Apply(Reorder{{"one", 4}, {"two", 2}}, now); err != nil {
		t.Fatal(err)
	}
	out, err := e.Apply(Withdraw{"other"}, now)
	if err != nil || len(out) != 0 && out[0] == nil {
		t.Fatal(out, err)
	}
	out, err = e.Apply(Release{Seat{ID: "runs", Attempt: 1, Member: 0}}, now)
	if start, ok := out[0].(Start); err != nil || !ok || start.ID != "two" {
		t.Errorf("decided %+v, %v", out, err)
	}
}

// A run that the caller is stopping is not a victim, and its GPUs are expected to be free soon.
func TestEnding_RunIsNotAVictim(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	old := testGang("old", 1, 8)
	old.Spec.Tier = "background"
	e := newTestEngine(t, now, Submit{old}, Ending{"old", 1})
	out, err := e.Apply(Submit{testGang("new", 2, 8)}, now)
	if err != nil || len(out) != 2 || out[0] != (Reserve{ID: "new", Start: now.Add(state.OverdueStopExtension)}) {
		t.Errorf("decided %+v, %v", out, err)
	}
	if _, err := e.Apply(Ending{"old", 2}, now); err == nil {
		t.Error("Ending for an unknown attempt succeeded, want an error")
	}
}

// An adoption with an invalid placement is refused. One without a start time still gets an expected end in the future.
func TestAdopt_InvalidOrIncompleteEvents(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	for name, ev := range map[string]Adopt{
		"no placement":             {},
		"member without GPUs":      {Placement: gang.Placement{{Node: "n"}}},
		"member held twice":        {Placement: gang.Placement{{Node: "n", GPUs: []int{0}}}, Held: []int{0, 0}},
		"held member out of range": {Placement: gang.Placement{{Node: "n", GPUs: []int{0}}}, Held: []int{1}},
	} {
		ev.Gang = testGang("g", 1, 1)
		if _, err := newTestEngine(t, now).Apply(ev, now); !errors.Is(err, ErrUnknown) {
			t.Errorf("%s: got %v, want ErrUnknown", name, err)
		}
	}
	e := newTestEngine(t, now, Adopt{Gang: testGang("g", 1, 1), Placement: gang.Placement{{Node: "n", GPUs: []int{0}}}, Held: []int{0}})
	if _, ends, _ := e.ExpectedTimes("g", now); !ends.After(now) {
		t.Errorf("the expected end is %s, want a time in the future", ends)
	}
}
