package simtest

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/sim/soak"
)

// simulate runs a world to its end. It returns the violated invariant, or "" if there is none.
func (w *world) simulate() (violated string) {
	return w.catchViolation(func() {
		w.runWorkload(4+w.rng.IntN(20), 4+w.rng.IntN(30))
		w.stopFaults()
		// Work in progress can take long after the faults end: a process hangs for up to two minutes, and a gang that
		// was killed repeatedly is in backoff.
		w.runUntilIdle(2 * time.Hour)
		w.checkEnds()
	})
}

// catchViolation calls run and returns the invariant that it violates, or "" if there is none.
func (w *world) catchViolation(run func()) (violated string) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case violation:
			violated = r.what
		default:
			panic(fmt.Sprintf("seed %d: %v\n%s", w.seed, r, w.trace.tail()))
		}
	}()
	run()
	return ""
}

// runUntilIdle simulates until no work is left, and fails if that takes longer than within.
func (w *world) runUntilIdle(within time.Duration) {
	for limit := w.now.Add(within); w.pendingWork() != ""; {
		if w.now.After(limit) {
			for _, id := range slices.Sorted(maps.Keys(w.lanes)) {
				if l := w.lanes[id]; l.laneStates != (laneStates{record: noRecord}) && l.job != jobEnded {
					w.logf("lane %s is %s", id, l.laneStates)
				}
			}
			w.logNodes()
			w.failf("%s after the faults stopped, %s", within, w.pendingWork())
		}
		for range 1000 {
			w.step()
		}
	}
}

// logNodes adds the leader's view of the nodes to the trace.
func (w *world) logNodes() {
	t := w.leader()
	if t == nil {
		w.logf("there is no leader")
		return
	}
	for _, n := range t.core.Cluster().Nodes() {
		w.logf("%s sees %s as %v (%s), with %d free GPUs", t, n.ID, n.State, n.Why, n.Free().Count())
		for _, g := range n.GPUs {
			if !g.Healthy {
				w.logf("%s: %s", g.UUID, g.Reason)
			}
		}
	}
}

// runWorkload submits gangs and injects random faults between the submissions.
func (w *world) runWorkload(gangs, faults int) {
	for gangs+faults > 0 {
		w.runFor(w.between(0, 2*time.Second))
		switch {
		case w.rng.IntN(gangs+faults) < gangs:
			if w.users.submit() {
				gangs--
			}
		case w.rng.IntN(10) == 0:
			w.users.cancel()
			faults--
		default:
			w.injectFault()
			faults--
		}
	}
}

var (
	seedFlag  = flag.Uint64("drill.seed", 0, "drill: simulate only this seed")
	traceFlag = flag.Bool("drill.story", false, "drill: print the full trace")
)

// replaySeed runs the simulation for the seed in -drill.seed.
func replaySeed(t *testing.T, simulate func(*world) string) {
	w := newWorld(*seedFlag, mutation{})
	if *traceFlag {
		w.trace.all = func(line string) { fmt.Println(line) }
	}
	if violated := simulate(w); violated != "" {
		t.Errorf("%s\n%s", violated, w.trace.tail())
	}
}

// TestNothingIsLost simulates clusters under all kinds of faults. Once the faults end, every accepted gang must
// succeed exactly once and leave nothing behind.
func TestNothingIsLost(t *testing.T) {
	if *seedFlag != 0 {
		replaySeed(t, (*world).simulate)
		return
	}
	coverage := make(map[laneStates]int)
	counts := make(map[string]int)
	soak.Check(t, minEvents, func(rt *rapid.T) int {
		w := newWorld(rapid.Uint64Min(1).Draw(rt, "seed"), mutation{})
		if violated := w.simulate(); violated != "" {
			rt.Fatalf("%s\n%s\nreproduce it with -drill.seed=%d, and -drill.story for all of it", violated, w.trace.tail(), w.seed)
		}
		for s, n := range w.coverage {
			coverage[s] += n
		}
		for what, n := range w.counts {
			counts[what] += n
		}
		return w.events
	})
	t.Logf("event counts: %v", counts)
	t.Logf("lanes were in %d states (record/Nomad/node): %v", len(coverage), slices.Sorted(func(yield func(string) bool) {
		for s, n := range coverage {
			if !yield(fmt.Sprintf("%s %d", s, n)) {
				return
			}
		}
	}))
}

// minEvents is the minimum number of events in one run of the test.
const minEvents = 300_000

// The same seed produces the same trace, event by event.
func TestSimulation_IsDeterministic(t *testing.T) {
	trace := func() (all []string) {
		w := newWorld(7, mutation{})
		w.trace.all = func(line string) { all = append(all, line) }
		if violated := w.simulate(); violated != "" {
			t.Errorf("%s", violated)
		}
		return all
	}
	one := trace()
	two := trace()
	for i := range min(len(one), len(two)) {
		if one[i] != two[i] {
			t.Fatalf("line %d is %q, and %q in the second run", i, one[i], two[i])
		}
	}
	if len(one) != len(two) || len(one) < 100 {
		t.Errorf("there are %d lines, and %d in the second run", len(one), len(two))
	}
}
