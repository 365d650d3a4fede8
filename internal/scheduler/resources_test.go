package scheduler

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/sim/soak"
)

// nodeWithResources returns a node with 8 GPUs, 100 GiB and 16 cores of 1,000 MHz.
func nodeWithResources(id string) cluster.Spec {
	s := benchNode(id, "l0")
	s.Capacity = cluster.Resources{CPUMHz: 16_000, MemoryMiB: 100 << 10}
	s.CoreMHz = 1000
	return s
}

// gangNeeding returns a gang of one member with the given GPUs, CPU and memory.
func gangNeeding(id, tier string, gpus int, need gang.Need, estimate time.Duration) Gang {
	return Gang{ID: gang.ID(id), Attempt: 1, Spec: &gang.Spec{
		Name: id, Template: "wan", Tier: tier, GPUs: gpus, GPUsPerNode: gpus, Derived: gang.Derived{MemberNeed: need}, Estimate: estimate,
	}}
}

// harness wraps an engine with a clock and the decisions that it has made.
type harness struct {
	t         *testing.T
	e         *Engine
	now       time.Time
	seq       uint64
	decisions []Decision
}

func newHarness(t *testing.T, nodes ...cluster.Spec) *harness {
	h := &harness{t: t, now: time.Unix(1_800_000_000, 0), e: New(Config{
		Levels: []string{"leaf"},
		Tiers:  []Tier{{Name: "high", Priority: 2, Preempts: []string{"low"}}, {Name: "low", Priority: 1}},
	})}
	for _, n := range nodes {
		h.apply(NodeSet{n})
	}
	return h
}

func (h *harness) apply(ev Event) {
	h.t.Helper()
	out, err := h.e.Apply(ev, h.now)
	if err != nil {
		h.t.Fatal(err)
	}
	h.decisions = append(h.decisions, out...)
}

func (h *harness) submit(g Gang) {
	h.t.Helper()
	h.seq++
	g.Seq = h.seq
	h.apply(Submit{g})
}

// outcome returns a gang's placement if it has started. Otherwise it returns the gang's reserved start, or the zero time.
func (h *harness) outcome(id gang.ID) (at time.Time, placed gang.Placement) {
	for _, d := range h.decisions {
		switch d := d.(type) {
		case Start:
			if d.ID == id {
				return time.Time{}, d.Placement
			}
		case Reserve:
			if d.ID == id {
				at = d.Start
			}
		}
	}
	return at, nil
}

const gib = 1 << 10

func TestResources_GangWithoutMemoryWaitsWithAReason(t *testing.T) {
	n := nodeWithResources("n-3")
	n.Foreign = cluster.Resources{CPUMHz: 15_000, MemoryMiB: 88 * gib}
	for _, c := range []struct {
		need gang.Need
		want string // empty if the gang starts
	}{
		{gang.Need{MemoryMiB: 64 * gib}, "n-3 has 8 free GPUs and 12 GiB of memory left, but a member needs 64 GiB"},
		{gang.Need{CPUMHz: 1500, MemoryMiB: 4 * gib}, "n-3 has 8 free GPUs and 1000 MHz of CPU left, but a member needs 1500 MHz"},
		{gang.Need{Cores: 2}, "n-3 has 8 free GPUs and 1000 MHz of CPU left, but a member needs 2 cores (2000 MHz)"},
		{gang.Need{CPUMHz: 1000, MemoryMiB: 12 * gib}, ""},
		{gang.Need{}, ""},
	} {
		h := newHarness(t, n)
		h.submit(gangNeeding("g", "low", 4, c.need, time.Minute))
		code, reason, _, waits := h.e.Explainer(h.now).Explain("g")
		if waits != (c.want != "") || waits && (code != client.WaitCapacity || !strings.HasSuffix(reason, "; "+c.want)) {
			t.Errorf("%+v: pending = %t, code = %s, reason = %q, want %q", c.need, waits, code, reason, c.want)
		}
	}
	h := newHarness(t, n)
	var refused *gang.RefusedError
	_, err := h.e.Apply(Submit{gangNeeding("g", "low", 4, gang.Need{MemoryMiB: 101 * gib}, 0)}, h.now)
	if !errors.As(err, &refused) || !strings.Contains(err.Error(), "each member needs 101 GiB of memory") {
		t.Errorf("submitting a gang that needs more memory than any node has returned %v, want a refusal", err)
	}
}

// A reservation accounts for memory, and backfill does not take the memory that it needs.
func TestResources_ReservationsAccountForMemory(t *testing.T) {
	h := newHarness(t, nodeWithResources("n"))
	h.submit(gangNeeding("runs", "low", 2, gang.Need{MemoryMiB: 60 * gib}, 10*time.Minute))
	h.submit(gangNeeding("first", "low", 2, gang.Need{MemoryMiB: 80 * gib}, 10*time.Minute))
	if at, placed := h.outcome("first"); placed != nil || !at.Equal(h.now.Add(10*time.Minute)) {
		t.Fatalf("first starts at %s on %v, want when the memory is free", at, placed)
	}
	h.submit(gangNeeding("long", "low", 1, gang.Need{MemoryMiB: 30 * gib}, 20*time.Minute))
	if _, placed := h.outcome("long"); placed != nil {
		t.Error("the gang long started on memory that is reserved for the gang first")
	}
	h.submit(gangNeeding("short", "low", 1, gang.Need{MemoryMiB: 30 * gib}, 5*time.Minute))
	h.submit(gangNeeding("lean", "low", 1, gang.Need{}, 20*time.Minute))
	for _, id := range []gang.ID{"short", "lean"} {
		if _, placed := h.outcome(id); placed == nil {
			t.Errorf("%s did not start, although it delays no reservation", id)
		}
	}
}

func TestResources_VictimsFreeTheMissingMemory(t *testing.T) {
	h := newHarness(t, nodeWithResources("n"))
	h.submit(gangNeeding("big", "low", 1, gang.Need{MemoryMiB: 70 * gib}, time.Hour))
	h.now = h.now.Add(time.Minute)
	h.submit(gangNeeding("small", "low", 1, gang.Need{MemoryMiB: 10 * gib}, time.Hour))
	h.now = h.now.Add(time.Minute)
	h.submit(gangNeeding("urgent", "high", 2, gang.Need{MemoryMiB: 60 * gib}, time.Minute))
	var stopped []gang.ID
	for _, d := range h.decisions {
		if s, ok := d.(Stop); ok {
			stopped = append(stopped, s.ID)
		}
	}
	if len(stopped) != 1 || stopped[0] != "big" {
		t.Fatalf("stopped %v, want only big, which alone frees enough memory", stopped)
	}
	h.apply(Release{Seat{ID: "big", Attempt: 1, Member: 0}})
	if _, placed := h.outcome("urgent"); placed == nil {
		t.Error("the urgent gang did not start after its victim released the memory")
	}
}

// A node is tight if it may run out of CPU or memory before GPUs. A gang that needs a lot of memory makes nodes tight
// only while it is pending or running.
func TestTightNodes_DependOnTheCurrentGangs(t *testing.T) {
	h := newHarness(t, nodeWithResources("n"))
	tight := func(when string, want int) {
		t.Helper()
		if got := h.e.Cluster().Tight(h.e.Cluster().Models()[0]); got != want {
			t.Errorf("%s: %d nodes are tight, want %d", when, got, want)
		}
	}
	large := gangNeeding("large", "low", 1, gang.Need{MemoryMiB: 90 * gib}, time.Minute)
	h.submit(gangNeeding("small", "low", 1, gang.Need{MemoryMiB: 12 * gib}, time.Minute))
	tight("with a small gang", 0)
	h.submit(large)
	tight("while the large gang is pending", 1)
	h.apply(Release{Seat{ID: "small", Attempt: 1, Member: 0}})
	if _, placed := h.outcome("large"); placed == nil {
		t.Fatal("the large gang did not start")
	}
	tight("while the large gang runs", 1)
	h.apply(Release{Seat{ID: "large", Attempt: 1, Member: 0}})
	tight("after the large gang ended", 0)
	large.Held = true
	large.Attempt = 2
	h.submit(large)
	tight("while the large gang is held", 1)
	h.apply(Withdraw{"large"})
	tight("after the large gang was withdrawn", 0)
	other := Seat{ID: "other", Attempt: 1, Member: 0}
	h.apply(Occupy{Seat: other, Place: gang.Member{Node: "n", GPUs: []int{0}}, Need: gang.Need{MemoryMiB: 90 * gib}})
	tight("with a large member of an unknown gang", 1)
	h.apply(Release{other})
	tight("after that member was released", 0)
}

// Tightness only means that a node's CPU and memory must be checked. An engine that treats all nodes as tight makes
// the same starts and reports the same reasons. It may differ only where GPUs are reserved, because the calendar
// treats tight nodes conservatively (resourcesAt and resourceConflict in package reservation).
func TestTightNodes_DoNotChangeStarts(t *testing.T) {
	soak.Check(t, 20_000, func(t *rapid.T) int {
		fz := newFuzzer(t)
		fz.simpleGangs = true
		fz.smallNeeds = rapid.Bool().Draw(t, "lean")
		fz.cfg.Policy = Policy{NoReservations: true, NoPreemption: true}
		fz.e = New(fz.cfg)
		for range 4 {
			fz.Node(t)
		}
		t.Repeat(rapid.StateMachineActions(uncheckedFuzzer{fz}))
		var e, allTight *Engine
		for i, timed := range fz.events {
			if i == 0 || timed.failover {
				e = New(fz.cfg)
				allTight = New(fz.cfg)
				allTight.state.Cluster.AddNeed(gang.Need{CPUMHz: 1 << 30, Cores: 1 << 20, MemoryMiB: 1 << 30}, 1)
			}
			one, refused := e.Apply(timed.ev, timed.at)
			other, refusedToo := allTight.Apply(timed.ev, timed.at)
			if a, b := fmt.Sprintf("%+v %v", one, refused), fmt.Sprintf("%+v %v", other, refusedToo); a != b {
				t.Fatalf("the engine decided %s\nwith all nodes tight, it decided %s\n%s", a, b, fz.history())
			}
		}
		return fz.eventCount
	})
}

// uncheckedFuzzer checks only the decisions, and not the engine's state.
type uncheckedFuzzer struct{ *fuzzer }

// Check overrides the fuzzer's state checks with a no-op.
func (uncheckedFuzzer) Check(*rapid.T) {}

// A plan is dropped if the memory that it needs is taken, so that its GPUs are not held forever.
func TestResources_PlanIsDroppedIfItsMemoryIsTaken(t *testing.T) {
	n := nodeWithResources("n")
	h := newHarness(t, n)
	h.submit(gangNeeding("big", "low", 1, gang.Need{MemoryMiB: 70 * gib}, time.Hour))
	h.submit(gangNeeding("calm", "low", 1, gang.Need{MemoryMiB: 20 * gib}, time.Hour))
	h.now = h.now.Add(time.Minute)
	h.submit(gangNeeding("urgent", "high", 2, gang.Need{MemoryMiB: 60 * gib}, time.Minute))
	n.Foreign.MemoryMiB = 30 * gib
	h.apply(Together{NodeSet{n}, Release{Seat{ID: "big", Attempt: 1, Member: 0}}})
	if len(h.e.state.Plans.All) > 0 && h.e.state.Plans.All[0].Vacated() {
		t.Errorf("GPUs that are free are held for a plan that lacks memory: %+v", h.e.state.Plans.All[0])
	}
	if h.e.state.Counts.BrokenPlans != 1 {
		t.Errorf("%d plans are counted as broken, want 1", h.e.state.Counts.BrokenPlans)
	}
}

func TestPlacement_PrefersGPUsWithFewestFaults(t *testing.T) {
	faulty := benchNode("n-0", "l0")
	faulty.GPUs[0].Faults = 1
	for _, c := range []struct {
		name string
		gpus int
		on   []cluster.Spec
		node string
		want []int
	}{
		{"another block of the node", 4, []cluster.Spec{faulty}, "n-0", []int{4, 5, 6, 7}},
		{"another node", 8, []cluster.Spec{faulty, benchNode("n-1", "l0")}, "n-1", []int{0, 1, 2, 3, 4, 5, 6, 7}},
		{"no alternative", 8, []cluster.Spec{faulty}, "n-0", []int{0, 1, 2, 3, 4, 5, 6, 7}},
	} {
		h := newHarness(t, c.on...)
		h.submit(gangNeeding("g", "low", c.gpus, gang.Need{}, time.Minute))
		if _, placed := h.outcome("g"); len(placed) != 1 || placed[0].Node != c.node || cluster.MaskOf(placed[0].GPUs) != cluster.MaskOf(c.want) {
			t.Errorf("%s: the gang was placed on %v, want %s %v", c.name, placed, c.node, c.want)
		}
	}
}

// A gang is drained from one node while a plan holds GPUs on another of its nodes. Its GPUs on that other node count
// as free from its new end.
func TestDrain_AdvancesReservationsOnANodeWithAPlan(t *testing.T) {
	a := benchNode("a", "l0")
	h := newHarness(t, a, benchNode("b", "l0"))
	both := gangNeeding("both", "high", 4, gang.Need{}, time.Hour)
	both.Spec.GPUs = 8
	both.Spec.Checkpoint = &gang.Checkpoint{Cost: 9 * time.Second}
	pinned := gangNeeding("pinned", "low", 4, gang.Need{}, 2*time.Hour)
	pinned.Spec.Pinned = true
	for _, g := range []Gang{both, pinned, gangNeeding("victim", "low", 4, gang.Need{}, 2*time.Hour), gangNeeding("urgent", "high", 4, gang.Need{}, 3*time.Hour)} {
		h.submit(g)
	}
	if len(h.e.state.Plans.All) != 1 || h.e.state.Plans.All[0].Holds[0].Timeline.Node.ID != "b" {
		t.Fatalf("plans %+v, want one on b", h.e.state.Plans.All)
	}
	a.Schedulable = false
	a.Draining = true
	waits := gangNeeding("waits", "low", 4, gang.Need{}, time.Minute)
	waits.Seq = 9
	h.apply(Together{NodeSet{a}, Submit{waits}})
	if at, placed := h.outcome("waits"); placed != nil || !at.Equal(h.now.Add(9*time.Second+time.Nanosecond)) {
		t.Errorf("the gang reserved a start at %s (placed on %v), want 9 s after %s, when the drained gang leaves node b", at, placed, h.now)
	}
}
