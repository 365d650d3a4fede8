package staging

import (
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// failWithCacheFull makes a node report that it has the model, and that its downloads failed for lack of cache space.
func (f *fixture) failWithCacheFull(node string) {
	copies := []weights.Copy{readyCopy(model)}
	for _, fetch := range f.orders[node].Fetches {
		copies = append(copies, weights.Copy{Digest: fetch.Digest, State: weights.Failed, Fault: weights.Fault{Code: weights.CacheFull}})
	}
	f.report(node, copies...)
}

func (f *fixture) advance(d time.Duration) {
	f.now = f.now.Add(d)
	f.step()
}

func (f *fixture) checkDrained(want ...string) {
	f.Helper()
	if got := f.stager.drain.nodes; !slices.Equal(got, want) {
		f.Fatalf("draining %v, want %v", got, want)
	}
}

// newFullCacheFixture returns a fixture with a gang whose model does not fit in the cache of node a.
func newFullCacheFixture(t *testing.T) *fixture {
	f := newContentionFixture(t)
	f.enqueue("starved", "capped", "low", otherModel)
	f.failWithCacheFull("a")
	return f
}

func TestDrain_KeepsVersionsOfGangsAhead(t *testing.T) {
	for name, c := range map[string]struct {
		running, tier string // the tier of the gang that runs on node a, if any, and the tier of the rival gang, which needs the model
		state         gang.State
		elsewhere     bool
		keeps         bool
	}{
		"preempting":          {running: "low", tier: "high", state: gang.Queued, keeps: true},
		"higher tier":         {running: "high", tier: "high", state: gang.Queued, keeps: true},
		"later in the queue":  {running: "high", tier: "low", state: gang.Queued},
		"launching":           {tier: "low", state: gang.Launching, keeps: true},
		"launching elsewhere": {running: "high", tier: "low", state: gang.Launching, elsewhere: true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFullCacheFixture(t)
			f.stager.stateOf = func(id gang.ID) gang.State {
				return map[gang.ID]gang.State{"starved": gang.Queued, "rival": c.state}[id]
			}
			if c.running != "" {
				f.enqueue("running", "t", c.running)
				f.step(scheduler.Began{ID: "running", Attempt: 1})
			}
			if c.elsewhere {
				f.join("b")
				f.stager.ApplyReport(f.now, "b", weights.Report{CapacityBytes: 1, Copies: []weights.Copy{readyCopy(model)}})
			}
			f.enqueue("rival", "t", c.tier, model)
			f.advance(drainAfter)
			f.failWithCacheFull("a")
			f.advance(time.Minute)
			f.checkDrained("a")
			if f.keepsModel() != c.keeps {
				t.Errorf("keepsModel() = %t, want the opposite", !c.keeps)
			}
		})
	}
}

func TestDrain_UntriedNodesDownload(t *testing.T) {
	for _, draining := range [][]string{nil, {"a"}} {
		f := newFullCacheFixture(t)
		f.join("b")
		f.now = f.now.Add(drainAfter)
		if draining != nil {
			f.step()
			f.failWithCacheFull("a")
		}
		f.report("b", readyCopy(model))
		f.checkDrained(draining...)
		f.checkDownloading("b")
	}
}

func TestDrain_EndsWhenItCannotHelp(t *testing.T) {
	for name, change := range map[string]func(*fixture){
		"node gone":  func(f *fixture) { f.join("b"); f.step(scheduler.NodeGone{ID: "a"}) },
		"over quota": func(f *fixture) { f.enqueue("running", "capped", "high") },
		"downloaded": func(f *fixture) { f.enqueue("running", "t", "high"); f.report("a", readyCopy(otherModel)) },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFullCacheFixture(t)
			f.advance(drainAfter)
			f.checkDrained("a")
			change(f)
			f.step()
			f.checkDrained()
		})
	}
}

func TestDrain_FailurePausesOnlyItsGangAndNodes(t *testing.T) {
	f := newFullCacheFixture(t)
	f.enqueue("next", "t", "low", image)
	f.failWithCacheFull("a")
	f.advance(drainAfter)
	f.failWithCacheFull("a")
	f.advance(drainAfter / 2)
	f.checkDrained()
	f.failWithCacheFull("a")
	f.join("b")
	f.report("b", readyCopy(model))
	f.failWithCacheFull("b")
	f.checkDrained("b")
	if f.stager.drain.gang != "next" {
		t.Errorf("the drain is for gang %s, want next", f.stager.drain.gang)
	}
}
