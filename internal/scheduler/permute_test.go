package scheduler

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/sim/soak"
)

// batchFuzzer generates more simultaneous events, whose order must not matter.
type batchFuzzer struct{ *fuzzer }

// Upheaval changes nodes, ends gangs and submits others, all in one event.
func (fz batchFuzzer) Upheaval(t *rapid.T) {
	var all Together
	for range rapid.IntRange(1, 4).Draw(t, "nodes") {
		n := fz.drawNode(t)
		all = append(slices.DeleteFunc(all, func(ev Event) bool { return ev.(NodeSet).Node.ID == n.ID }), NodeSet{n})
	}
	for _, id := range fz.running() {
		if !fz.waiting[id] && rapid.Bool().Draw(t, "ends") {
			all = append(all, fz.releaseEvents(id)...)
		}
	}
	for range rapid.IntRange(0, 4).Draw(t, "submissions") {
		g := fz.drawGang(t)
		g.Accepted = true
		all = append(all, Submit{g})
	}
	must(t, fz.apply(t, all))
}

// Decisions do not depend on the order of tenants, models and tiers in the configuration, or on the order of
// simultaneous node changes, arrivals and ends. New nodes keep their order, because it breaks placement ties.
func TestDecisions_IndependentOfInputOrder(t *testing.T) {
	soak.Check(t, 30_000, func(t *rapid.T) int {
		fz := newFuzzer(t)
		for range 4 {
			fz.Node(t)
		}
		t.Repeat(rapid.StateMachineActions(batchFuzzer{fz}))
		cfg := fz.cfg
		cfg.Tenants = shuffled(t, cfg.Tenants)
		cfg.Models = shuffled(t, append(cfg.Models, Model{Name: "other"}))
		cfg.Tiers = shuffled(t, cfg.Tiers)
		a := New(fz.cfg)
		b := New(cfg)
		for _, timed := range fz.events {
			if timed.failover {
				a = New(fz.cfg)
				b = New(cfg)
			}
			ev := timed.ev
			if all, together := ev.(Together); together {
				ev = rearranged(t, b, all)
			}
			want, err1 := a.Apply(timed.ev, timed.at)
			got, err2 := b.Apply(ev, timed.at)
			if formatDecisions(got) != formatDecisions(want) || (err1 == nil) != (err2 == nil) {
				t.Fatalf("after %T%+v\nthe engine returned %s, %v\nafter the reordered %+v it returned %s, %v", timed.ev, timed.ev, formatDecisions(want), err1, ev, formatDecisions(got), err2)
			}
		}
		return fz.eventCount
	})
}

func shuffled[E any](t *rapid.T, of []E) []E {
	return rapid.Permutation(of).Draw(t, "order")
}

// rearranged shuffles each run of consecutive events of the same type. Events that add new nodes keep their order.
func rearranged(t *rapid.T, e *Engine, all Together) Together {
	kind := func(ev Event) string {
		if n, ok := ev.(NodeSet); ok && e.Cluster().Node(n.Node.ID) == nil {
			return n.Node.ID
		}
		return fmt.Sprintf("%T", ev)
	}
	var out Together
	for len(all) > 0 {
		n := 1
		for n < len(all) && kind(all[n]) == kind(all[0]) {
			n++
		}
		out = append(out, shuffled(t, all[:n])...)
		all = all[n:]
	}
	return out
}

// formatDecisions formats decisions for comparison. It sorts the waits, whose order is unspecified.
func formatDecisions(decisions []Decision) string {
	var out, waits []string
	for _, d := range decisions {
		w, ok := d.(Wait)
		if !ok {
			out = append(out, fmt.Sprintf("%T%+v", d, d))
		}
		for _, id := range w.IDs {
			waits = append(waits, fmt.Sprintf("%s waits for %s of %s", id, w.Code, w.For))
		}
	}
	slices.Sort(waits)
	return strings.Join(append(out, waits...), "\n")
}
