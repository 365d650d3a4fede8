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
	s.Capacity = cluster.Room{CPUMHz: 16_000, MemoryMiB: 100 << 10}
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
	t   *testing.T
	e   *Engine
	now time.Time
	seq uint64
	out []Decision
}

func newHarness(t *testing.T, nodes ...cluster.Spec) *harness {
	b := &harness{t: t, now: time.Unix(1_800_000_000, 0), e: New(Config{
		Levels: []string{"leaf"},
		Tiers:  []Tier{{Name: "high", Priority: 2, Preempts: []string{"low"}}, {Name: "low", Priority: 1}},
	})}
	for _, n := range nodes {
		b.apply(NodeSet{n})
	}
	return b
}

func (b *harness) apply(ev Event) {
	b.t.Helper()
	out, err := b.e.Apply(ev, b.now)
	if err != nil {
		b.t.Fatal(err)
	}
	b.out = append(b.out, out...)
}

func (b *harness) submit(g Gang) {
	b.t.Helper()
	b.seq++
	g.Seq = b.seq
	b.apply(Submit{g})
}

// start returns when a gang started or has reserved to start, or the zero time.
func (b *harness) start(id gang.ID) (at time.Time, placed gang.Placement) {
	for _, d := range b.out {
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
	n.Foreign = cluster.Room{CPUMHz: 15_000, MemoryMiB: 88 * gib}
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
		b := newHarness(t, n)
		b.submit(gangNeeding("g", "low", 4, c.need, time.Minute))
		code, reason, _, waits := b.e.Explainer(b.now).Explain("g")
		if waits != (c.want != "") || waits && (code != client.WaitCapacity || !strings.HasSuffix(reason, "; "+c.want)) {
			t.Errorf("%+v: it waits (%t) for %s: %q, want %q", c.need, waits, code, reason, c.want)
		}
	}
	b := newHarness(t, n)
	var refused *gang.RefusedError
	_, err := b.e.Apply(Submit{gangNeeding("g", "low", 4, gang.Need{MemoryMiB: 101 * gib}, 0)}, b.now)
	if !errors.As(err, &refused) || !strings.Contains(err.Error(), "each member needs 101 GiB of memory") {
		t.Errorf("what no node could ever hold: %v", err)
	}
}

// A reservation accounts for memory, and backfill does not take the memory that it needs.
func TestResources_ReservationsAccountForMemory(t *testing.T) {
	b := newHarness(t, nodeWithResources("n"))
	b.submit(gangNeeding("runs", "low", 2, gang.Need{MemoryMiB: 60 * gib}, 10*time.Minute))
	b.submit(gangNeeding("first", "low", 2, gang.Need{MemoryMiB: 80 * gib}, 10*time.Minute))
	if at, placed := b.start("first"); placed != nil || !at.Equal(b.now.Add(10*time.Minute)) {
		t.Fatalf("first starts at %s on %v, want when the memory is free", at, placed)
	}
	b.submit(gangNeeding("long", "low", 1, gang.Need{MemoryMiB: 30 * gib}, 20*time.Minute))
	if _, placed := b.start("long"); placed != nil {
		t.Error("long started, and takes memory that first was promised")
	}
	b.submit(gangNeeding("short", "low", 1, gang.Need{MemoryMiB: 30 * gib}, 5*time.Minute))
	b.submit(gangNeeding("lean", "low", 1, gang.Need{}, 20*time.Minute))
	for _, id := range []gang.ID{"short", "lean"} {
		if _, placed := b.start(id); placed == nil {
			t.Errorf("%s did not start, and would have been in nobody's way", id)
		}
	}
}

func TestResources_VictimsFreeTheMissingMemory(t *testing.T) {
	b := newHarness(t, nodeWithResources("n"))
	b.submit(gangNeeding("big", "low", 1, gang.Need{MemoryMiB: 70 * gib}, time.Hour))
	b.now = b.now.Add(time.Minute)
	b.submit(gangNeeding("small", "low", 1, gang.Need{MemoryMiB: 10 * gib}, time.Hour))
	b.now = b.now.Add(time.Minute)
	b.submit(gangNeeding("urgent", "high", 2, gang.Need{MemoryMiB: 60 * gib}, time.Minute))
	var stopped []gang.ID
	for _, d := range b.out {
		if s, is := d.(Stop); is {
			stopped = append(stopped, s.ID)
		}
	}
	if len(stopped) != 1 || stopped[0] != "big" {
		t.Fatalf("stopped are %v, want big alone: only that leaves the memory", stopped)
	}
	b.apply(Release{Seat{ID: "big", Attempt: 1, Member: 0}})
	if _, placed := b.start("urgent"); placed == nil {
		t.Error("urgent did not start on what big left")
	}
}

// A gang that needs a lot of memory makes nodes tight while it is pending or running, and no longer.
func TestTightNodes_FollowTheCurrentGangs(t *testing.T) {
	b := newHarness(t, nodeWithResources("n"))
	tight := func(when string, want int) {
		t.Helper()
		if got := b.e.Cluster().Tight(b.e.Cluster().Models()[0]); got != want {
			t.Errorf("%s %d nodes are tight, want %d", when, got, want)
		}
	}
	large := gangNeeding("large", "low", 1, gang.Need{MemoryMiB: 90 * gib}, time.Minute)
	b.submit(gangNeeding("small", "low", 1, gang.Need{MemoryMiB: 12 * gib}, time.Minute))
	tight("with a small one", 0)
	b.submit(large)
	tight("while it waits", 1)
	b.apply(Release{Seat{ID: "small", Attempt: 1, Member: 0}})
	if _, placed := b.start("large"); placed == nil {
		t.Fatal("it did not start")
	}
	tight("while it runs", 1)
	b.apply(Release{Seat{ID: "large", Attempt: 1, Member: 0}})
	tight("after its end", 0)
	large.Held = true
	large.Attempt = 2
	b.submit(large)
	tight("while it is held", 1)
	b.apply(Withdraw{"large"})
	tight("once it is withdrawn", 0)
	other := Seat{ID: "other", Attempt: 1, Member: 0}
	b.apply(Occupy{Seat: other, Place: gang.Member{Node: "n", GPUs: []int{0}}, Need: gang.Need{MemoryMiB: 90 * gib}})
	tight("beside another's", 1)
	b.apply(Release{other})
	tight("once that is gone", 0)
}

// Tightness only means that a node's CPU and memory must be checked. An engine that treats all nodes as tight makes
// the same starts and reports the same reasons. It may differ only where GPUs are reserved, because the calendar
// treats tight nodes conservatively (resourcesAt and resourceConflict in package reservation).
func TestTightNodes_DoNotChangeStarts(t *testing.T) {
	soak.Check(t, 20_000, func(t *rapid.T) int {
		p := newFuzzer(t)
		p.plain = true
		p.lean = rapid.Bool().Draw(t, "lean")
		p.cfg.Policy = Policy{NoReservations: true, NoPreemption: true}
		p.e = New(p.cfg)
		for range 4 {
			p.Node(t)
		}
		t.Repeat(rapid.StateMachineActions(uncheckedFuzzer{p}))
		var e, allTight *Engine
		for i, x := range p.events {
			if i == 0 || x.failover {
				e = New(p.cfg)
				allTight = New(p.cfg)
				allTight.state.Cluster.AddNeed(gang.Need{CPUMHz: 1 << 30, Cores: 1 << 20, MemoryMiB: 1 << 30}, 1)
			}
			one, refused := e.Apply(x.ev, x.at)
			other, refusedToo := allTight.Apply(x.ev, x.at)
			if a, b := fmt.Sprintf("%+v %v", one, refused), fmt.Sprintf("%+v %v", other, refusedToo); a != b {
				t.Fatalf("it decides %s\nwhere all nodes are tight, it decides %s\n%s", a, b, p.history())
			}
		}
		return p.eventCount
	})
}

// uncheckedFuzzer checks only the decisions, and not the engine's state.
type uncheckedFuzzer struct{ *fuzzer }

// Check overrides the fuzzer's state checks with a no-op.
func (uncheckedFuzzer) Check(*rapid.T) {}

// A plan is dropped if the memory that it needs is taken, so that its GPUs are not held forever.
func TestResources_PlanIsDroppedIfItsMemoryIsTaken(t *testing.T) {
	n := nodeWithResources("n")
	b := newHarness(t, n)
	b.submit(gangNeeding("big", "low", 1, gang.Need{MemoryMiB: 70 * gib}, time.Hour))
	b.submit(gangNeeding("calm", "low", 1, gang.Need{MemoryMiB: 20 * gib}, time.Hour))
	b.now = b.now.Add(time.Minute)
	b.submit(gangNeeding("urgent", "high", 2, gang.Need{MemoryMiB: 60 * gib}, time.Minute))
	n.Foreign.MemoryMiB = 30 * gib
	b.apply(Together{NodeSet{n}, Release{Seat{ID: "big", Attempt: 1, Member: 0}}})
	if len(b.e.state.Plans.All) > 0 && b.e.state.Plans.All[0].Vacated() {
		t.Errorf("GPUs that are free are held for a plan that lacks memory: %+v", b.e.state.Plans.All[0])
	}
	if b.e.state.Counts.BrokenPlans != 1 {
		t.Errorf("%d plans are counted as broken, want 1", b.e.state.Counts.BrokenPlans)
	}
}

func TestGPUsWithFewestFaultsAreTakenFirst(t *testing.T) {
	ill := benchNode("n-0", "l0")
	ill.GPUs[0].Faults = 1
	for _, c := range []struct {
		name string
		gpus int
		on   []cluster.Spec
		node string
		want []int
	}{
		{"another block of the node", 4, []cluster.Spec{ill}, "n-0", []int{4, 5, 6, 7}},
		{"another node", 8, []cluster.Spec{ill, benchNode("n-1", "l0")}, "n-1", []int{0, 1, 2, 3, 4, 5, 6, 7}},
		{"where there is no other", 8, []cluster.Spec{ill}, "n-0", []int{0, 1, 2, 3, 4, 5, 6, 7}},
	} {
		b := newHarness(t, c.on...)
		b.submit(gangNeeding("g", "low", c.gpus, gang.Need{}, time.Minute))
		if _, placed := b.start("g"); len(placed) != 1 || placed[0].Node != c.node || cluster.MaskOf(placed[0].GPUs) != cluster.MaskOf(c.want) {
			t.Errorf("%s: it is placed on %v, want %s %v", c.name, placed, c.node, c.want)
		}
	}
}

// A gang is drained from one node while a plan holds GPUs on another of its nodes. Its GPUs on that other node count
// as free from its new end.
func TestDrain_AdvancesReservationsOnANodeWithAPlan(t *testing.T) {
	a := benchNode("a", "l0")
	b := newHarness(t, a, benchNode("b", "l0"))
	both := gangNeeding("both", "high", 4, gang.Need{}, time.Hour)
	both.Spec.GPUs = 8
	both.Spec.Checkpoint = &gang.Checkpoint{Cost: 9 * time.Second}
	pinned := gangNeeding("pinned", "low", 4, gang.Need{}, 2*time.Hour)
	pinned.Spec.Pinned = true
	for _, g := range []Gang{both, pinned, gangNeeding("victim", "low", 4, gang.Need{}, 2*time.Hour), gangNeeding("urgent", "high", 4, gang.Need{}, 3*time.Hour)} {
		b.submit(g)
	}
	if len(b.e.state.Plans.All) != 1 || b.e.state.Plans.All[0].Holds[0].Timeline.Node.ID != "b" {
		t.Fatalf("plans %+v, want one on b", b.e.state.Plans.All)
	}
	a.Schedulable = false
	a.Draining = true
	waits := gangNeeding("waits", "low", 4, gang.Need{}, time.Minute)
	waits.Seq = 9
	b.apply(Together{NodeSet{a}, Submit{waits}})
	if at, placed := b.start("waits"); placed != nil || !at.Equal(b.now.Add(9*time.Second+time.Nanosecond)) {
		t.Errorf("it should start at %s (placed on %v), want once both has left b, 9 s from %s", at, placed, b.now)
	}
}
