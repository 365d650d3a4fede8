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

// play plays a world to its end, and says which rule it breaks; empty for none.
func (w *world) play() (broken string) {
	return w.breaks(func() {
		w.trouble(4+w.rng.IntN(20), 4+w.rng.IntN(30))
		w.calm()
		// What was under way when the troubles ended may take its time: a hung process two
		// minutes, a gang that was killed again and again its pauses.
		w.rest(2 * time.Hour)
		w.checkEnds()
	})
}

// breaks says which rule is broken by what happens; empty for none.
func (w *world) breaks(happens func()) (broken string) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case breach:
			broken = r.what
		default:
			panic(fmt.Sprintf("seed %d: %v\n%s", w.seed, r, w.story.tail()))
		}
	}()
	happens()
	return ""
}

// rest lets time pass until nothing is left to do.
func (w *world) rest(within time.Duration) {
	for limit := w.now.Add(within); w.atRest() != ""; {
		if w.now.After(limit) {
			for _, id := range slices.Sorted(maps.Keys(w.lanes)) {
				if l := w.lanes[id]; l.states != (states{record: noRecord}) && l.job != jobEnded {
					w.note("lane %s is %s", id, l.states)
				}
			}
			w.noteNodes()
			w.broken("%s after the troubles %s", within, w.atRest())
		}
		for range 1000 {
			w.step()
		}
	}
}

// noteNodes tells what the leader knows of the nodes.
func (w *world) noteNodes() {
	t := w.leader()
	if t == nil {
		w.note("nobody leads")
		return
	}
	for _, n := range t.core.Cluster().Nodes() {
		w.note("%s holds %s for %v (%s), with %d free GPUs", t, n.ID, n.State, n.Why, n.Free().Count())
		for _, g := range n.GPUs {
			if !g.Healthy {
				w.note("%s: %s", g.UUID, g.Reason)
			}
		}
	}
}

// trouble has gangs submitted, and things go wrong meanwhile.
func (w *world) trouble(gangs, faults int) {
	for gangs+faults > 0 {
		w.pass(w.between(0, 2*time.Second))
		switch {
		case w.rng.IntN(gangs+faults) < gangs:
			if w.users.submit() {
				gangs--
			}
		case w.rng.IntN(10) == 0:
			w.users.cancel()
			faults--
		default:
			w.disturb()
			faults--
		}
	}
}

var (
	again = flag.Uint64("drill.seed", 0, "drill: play the world of this seed alone")
	whole = flag.Bool("drill.story", false, "drill: tell all that happens, as it happens")
)

// playAgain plays the world that the flags name.
func playAgain(t *testing.T, play func(*world) string) {
	w := newWorld(*again, planted{})
	if *whole {
		w.story.all = func(line string) { fmt.Println(line) }
	}
	if broken := play(w); broken != "" {
		t.Errorf("%s\n%s", broken, w.story.tail())
	}
}

// TestNothingIsLost plays worlds with all kinds of troubles. Once these are over every gang
// that was accepted ends well, once, and nothing is left of it.
func TestNothingIsLost(t *testing.T) {
	if *again != 0 {
		playAgain(t, (*world).play)
		return
	}
	met := make(map[states]int)
	counts := make(map[string]int)
	soak.Check(t, leastEvents, func(rt *rapid.T) int {
		w := newWorld(rapid.Uint64Min(1).Draw(rt, "seed"), planted{})
		if broken := w.play(); broken != "" {
			rt.Fatalf("%s\n%s\nplay it again with -drill.seed=%d, and -drill.story for all of it", broken, w.story.tail(), w.seed)
		}
		for s, n := range w.met {
			met[s] += n
		}
		for what, n := range w.counts {
			counts[what] += n
		}
		return w.events
	})
	t.Logf("what happened: %v", counts)
	t.Logf("lanes were in %d states (record/Nomad/node): %v", len(met), slices.Sorted(func(yield func(string) bool) {
		for s, n := range met {
			if !yield(fmt.Sprintf("%s %d", s, n)) {
				return
			}
		}
	}))
}

// leastEvents are those of a run of the tests.
const leastEvents = 300_000

// The same seed gives the same play, event by event.
func TestASeedIsAPlay(t *testing.T) {
	told := func() (all []string) {
		w := newWorld(7, planted{})
		w.story.all = func(line string) { all = append(all, line) }
		if broken := w.play(); broken != "" {
			t.Errorf("%s", broken)
		}
		return all
	}
	one := told()
	two := told()
	for i := range min(len(one), len(two)) {
		if one[i] != two[i] {
			t.Fatalf("line %d is %q, and %q when it is played again", i, one[i], two[i])
		}
	}
	if len(one) != len(two) || len(one) < 100 {
		t.Errorf("there are %d lines, and %d when it is played again", len(one), len(two))
	}
}
