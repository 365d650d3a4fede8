package simtest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

const (
	// admittedTenant is the tenant for which windows reserve nodes.
	admittedTenant = "a"
	// reservingPrefix begins the names of those windows. Each has its own name, so none is ever replaced.
	reservingPrefix = "reserved-"
)

// reserveNode plans a window that reserves a node for admittedTenant.
func (w *world) reserveNode(n *node) {
	t := w.leader()
	if t == nil {
		return
	}
	w.counts["nodes reserved"]++
	from := w.now.Add(w.between(0, 20*time.Second))
	t.observe(msg.WindowRequest{Window: gang.Window{
		Name: fmt.Sprint(reservingPrefix, w.counts["nodes reserved"]), Nodes: []string{n.id}, Tenants: []string{admittedTenant},
		From: from.UnixMilli(), Until: from.Add(w.between(time.Second, 2*time.Minute)).UnixMilli(),
	}})
}

// windowWritten records the part of a reserving window in which every leader must know it.
func (w *world) windowWritten(name string, value []byte) {
	if !strings.HasPrefix(name, reservingPrefix) || value == nil {
		return
	}
	window, err := gang.DecodeWindow(gang.WindowKey(name), value)
	w.must(err)
	window.From = max(window.From, w.now.UnixMilli())
	w.reserved[name] = window
}

// isReserved reports whether a stored window reserved a node from before one time until after another. The times are
// in Unix milliseconds.
func (w *world) isReserved(node string, from, until int64) bool {
	for _, name := range slices.Sorted(maps.Keys(w.reserved)) {
		window := w.reserved[name]
		stored := w.store.pairs[prefix+gang.WindowKey(name)] != nil
		if stored && window.Nodes[0] == node && window.From < from && until < window.Until {
			return true
		}
	}
	return false
}

// checkReservedNodes checks a gang's record against the reserving windows. Another tenant's gang starts on their nodes
// only if it can yield, and preempts no admitted gang there.
func (w *world) checkReservedNodes(id gang.ID, value []byte) {
	g := w.users.gangs[id]
	if len(w.reserved) == 0 || g == nil {
		return
	}
	r, err := gang.DecodeRecord(gang.RecordKey(id), value)
	w.must(err)
	if g.spec.Tenant != admittedTenant {
		yields := g.spec.Checkpoint != nil || g.spec.Estimate < 15*time.Minute
		onReserved := func(m gang.Member) bool { return w.isReserved(m.Node, r.Times.Decided, r.Times.Decided) }
		if r.State == gang.Launching && !yields && slices.ContainsFunc(r.Members, onReserved) {
			w.failf("%s cannot yield, but was placed on the reserved nodes %v", id, r.Members)
		}
		return
	}
	for _, a := range r.Attempts {
		exposed := slices.ContainsFunc(a.Members, func(m gang.AttemptMember) bool { return !w.isReserved(m.Node, a.Decided, a.Ended) })
		preemptor := w.users.gangs[a.For]
		if a.Cause == string(scheduler.Reserved) || !exposed && preemptor != nil && preemptor.spec.Tenant != admittedTenant {
			w.failf("attempt %d of the admitted gang %s was stopped for another tenant: %s", a.N, id, a.Why)
		}
	}
}

// simulateReservedNodes reserves all nodes, one by one, while faults hit gangs of which many cannot yield.
func (w *world) simulateReservedNodes() string {
	w.rules.Applied = func(_ scheduler.Event, _ time.Time, decisions []scheduler.Decision, _ error) {
		for _, d := range decisions {
			if stop, ok := d.(scheduler.Stop); ok && stop.ByWindow {
				w.counts["preempted by a window"]++
			} else if ok && stop.Cause == scheduler.Reserved {
				w.counts["left before a window"]++
			}
		}
	}
	w.users.extraSteps = 60
	w.users.edit = func(s *gang.Spec) {
		if w.rng.IntN(2) == 0 {
			s.Estimate = time.Hour
		}
	}
	for _, n := range w.nodes {
		w.after(w.between(5*time.Second, 20*time.Second), func() { w.reserveNode(n) })
	}
	return w.simulate()
}

func TestReservedNodes_ServeTheirTenantUnderFaults(t *testing.T) {
	if *seedFlag != 0 {
		replaySeed(t, (*world).simulateReservedNodes)
		return
	}
	preempted := 0
	left := 0
	for seed := uint64(1); seed <= 6 || min(preempted, left) == 0 && seed <= 100; seed++ {
		w := newWorld(seed, mutation{})
		if violated := w.simulateReservedNodes(); violated != "" {
			t.Fatalf("%s\n%.20000s\nreproduce it with -drill.seed=%d", violated, w.trace.tail(), seed)
		}
		preempted += w.counts["preempted by a window"]
		left += w.counts["left before a window"]
	}
	if min(preempted, left) == 0 {
		t.Errorf("%d gangs were preempted by a window and %d left before one, want at least one of each", preempted, left)
	}
}
