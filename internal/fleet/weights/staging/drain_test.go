package staging

import (
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// failWithCacheFull makes a node that holds the model fail its downloads for lack of cache space.
func (f *fixture) failWithCacheFull(node string) {
	copies := []weights.Copy{ready(model)}
	for _, fetch := range f.orders[node].Fetches {
		copies = append(copies, weights.Copy{Digest: fetch.Digest, State: weights.Failed, Fault: weights.Fault{Code: weights.CacheFull}})
	}
	f.report(node, copies...)
}

func (f *fixture) advance(d time.Duration) {
	f.now = f.now.Add(d)
	f.step()
}

func (f *fixture) wantDrained(want ...string) {
	f.Helper()
	if got := f.stager.drain.nodes; !slices.Equal(got, want) {
		f.Fatalf("draining %v, want %v", got, want)
	}
}

// newStarved returns a fixture with a gang whose model does not fit in the cache of node a.
func newStarved(t *testing.T) *fixture {
	f := newContention(t)
	f.enqueue("starved", "capped", "low", otherModel)
	f.failWithCacheFull("a")
	return f
}

func TestDrain_EvictsOnlyWhenItIsTheGangsTurn(t *testing.T) {
	for name, c := range map[string]struct {
		running, tier string // tiers of the gang on node a, if any, and of the one that needs the model
		state         gang.State
		elsewhere     bool
		keeps         bool
	}{
		"preempting":          {running: "low", tier: "high", state: gang.Queued, keeps: true},
		"higher tier":         {running: "high", tier: "high", state: gang.Queued, keeps: true},
		"later":               {running: "high", tier: "low", state: gang.Queued},
		"launching":           {tier: "low", state: gang.Launching, keeps: true},
		"launching elsewhere": {running: "high", tier: "low", state: gang.Launching, elsewhere: true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newStarved(t)
			f.stager.state = func(id gang.ID) gang.State {
				return map[gang.ID]gang.State{"starved": gang.Queued, "rival": c.state}[id]
			}
			if c.running != "" {
				f.enqueue("running", "t", c.running)
				f.step(scheduler.Began{ID: "running", Attempt: 1})
			}
			if c.elsewhere {
				f.join("b")
				f.stager.Report(f.now, "b", weights.Report{CapacityBytes: 1, Copies: []weights.Copy{ready(model)}})
			}
			f.enqueue("rival", "t", c.tier, model)
			f.advance(drainAfter)
			f.failWithCacheFull("a")
			f.advance(time.Minute)
			f.wantDrained("a")
			if f.keepsModel() != c.keeps {
				t.Errorf("the model is kept: %t", !c.keeps)
			}
		})
	}
}

func TestDrain_UntriedNodesDownload(t *testing.T) {
	for _, draining := range [][]string{nil, {"a"}} {
		f := newStarved(t)
		f.join("b")
		f.now = f.now.Add(drainAfter)
		if draining != nil {
			f.step()
			f.failWithCacheFull("a")
		}
		f.report("b", ready(model))
		f.wantDrained(draining...)
		f.downloading("b")
	}
}

func TestDrain_EndsWhenItCannotHelp(t *testing.T) {
	for name, change := range map[string]func(*fixture){
		"node gone":  func(f *fixture) { f.join("b"); f.step(scheduler.NodeGone{ID: "a"}) },
		"over quota": func(f *fixture) { f.enqueue("running", "capped", "high") },
		"downloaded": func(f *fixture) { f.enqueue("running", "t", "high"); f.report("a", ready(otherModel)) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newStarved(t)
			f.advance(drainAfter)
			f.wantDrained("a")
			change(f)
			f.step()
			f.wantDrained()
		})
	}
}

func TestDrain_AFailurePausesOnlyItsGangAndNodes(t *testing.T) {
	f := newStarved(t)
	f.enqueue("next", "t", "low", image)
	f.failWithCacheFull("a")
	f.advance(drainAfter)
	f.failWithCacheFull("a")
	f.advance(drainAfter / 2)
	f.wantDrained()
	f.failWithCacheFull("a")
	f.join("b")
	f.report("b", ready(model))
	f.failWithCacheFull("b")
	f.wantDrained("b")
	if f.stager.drain.gang != "next" {
		t.Errorf("draining for %s", f.stager.drain.gang)
	}
}
