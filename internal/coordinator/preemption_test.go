package coordinator

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/ledger"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// checkLedger checks that tenants were charged exactly what their gangs used.
func (w *world) checkLedger() {
	w.t.Helper()
	charged := make(map[string]int64)
	used := make(map[string]int64)
	itemized := make(map[string]int64)
	for key, value := range w.kv {
		switch {
		case strings.HasPrefix(key, ledger.MonthPrefix):
			m, err := ledger.DecodeMonth(key, value)
			w.must(err)
			for _, millis := range m.GPUMillis {
				itemized[m.Tenant] += millis
			}
		case strings.HasPrefix(key, "ledger/"):
			a, err := gang.DecodeAccount(key, value)
			w.must(err)
			charged[a.Tenant] += a.GPUMillis
		case strings.HasPrefix(key, "gangs/"):
			r, err := gang.DecodeRecord(key, value)
			w.must(err)
			used[r.Tenant] += r.GPUMillis
		}
	}
	for _, tenant := range []string{"a", "b", "default"} {
		if charged[tenant] != itemized[tenant] {
			w.t.Fatalf("the accounts total %v, but their monthly records total %v", charged, itemized)
		}
		if charged[tenant] != used[tenant] {
			w.t.Fatalf("tenant %s was charged %d GPU-milliseconds, and its gangs used %d\n%s", tenant, charged[tenant], used[tenant], w.traceTail())
		}
	}
}

func tierSpec(tier string, gpus, perNode int) gang.Spec {
	s := simSpec(gpus, perNode)
	s.Tier = tier
	return s
}

// A preempted gang stops as a whole, keeps its place in the queue, and runs again. It spends no retry, and its record
// names the preemptor and the lost GPU time.
func TestPreemption_RequeuesTheVictim(t *testing.T) {
	w := readyWorld(t, 30, 2, 2)
	low := w.submit(tierSpec("background", 16, 8))
	w.until(2, "running", func() bool { return w.state(low) == gang.Running })
	for _, k := range w.keepers {
		k.hung = k.node == w.nodes[1] // it will not exit on its own
	}
	w.now = w.now.Add(time.Second) // it is no longer protected
	high := w.submit(tierSpec("interactive", 8, 8))
	if w.state(low) != gang.Preempting {
		t.Fatalf("after the preemptor was accepted, the victim is %s, want preempting", w.state(low))
	}
	for _, k := range w.keepers {
		w.unhang(k)
	}
	w.until(2, "the preemptor's start", func() bool { return w.state(high) == gang.Running })
	w.until(2, "both gangs succeed", func() bool { return w.state(high) == gang.Succeeded && w.state(low) == gang.Succeeded })
	rec := w.core.gangs.Get(low).Record()
	first := rec.Attempts[0]
	if rec.Failures != 0 || rec.Attempt != 2 || first.Cause != "preempted" || first.For != high || first.LostGPUMillis < 16_000 {
		t.Errorf("failures %d, attempt %d; attempt 1 is recorded as %+v", rec.Failures, rec.Attempt, first)
	}
	if !mentions(first.Why, "interactive", "8 GPUs") || mentions(first.Why, string(high)) {
		t.Errorf("why = %q", first.Why)
	}
	w.until(2, "nothing left", func() bool { return w.core.lanes.Count() == 0 })
	w.checkLedger()
}

// An elastic gang gives up some of its GPUs and continues on the rest. All its ranks get the smaller world size.
func TestElasticGang_ShrinksForAPreemptor(t *testing.T) {
	w := readyWorld(t, 31, 2, 2)
	spec := tierSpec("background", 16, 8)
	spec.Elastic = []gang.Size{{GPUs: 8, Run: 20 * time.Minute}, {GPUs: 16, Run: 10 * time.Minute}}
	spec.Estimate = 10 * time.Minute
	low := w.submit(spec)
	w.until(2, "running", func() bool { return w.state(low) == gang.Running })
	w.now = w.now.Add(time.Second)
	high := w.submit(tierSpec("interactive", 8, 8))
	w.until(2, "both run", func() bool {
		return w.state(high) == gang.Running && w.state(low) == gang.Running || w.state(high).Terminal()
	})
	rec := w.core.gangs.Get(low).Record()
	if a := rec.Attempts[0]; a.Cause != "resized" || a.For != high || rec.Members.GPUs() != 8 || rec.GPUs != 16 {
		t.Errorf("the gang runs on %v; attempt 1 is recorded as %+v", rec.Members, a)
	}
	for _, k := range w.keepers {
		if k.run.Gang == low && k.worldSize != 8 {
			t.Errorf("the ranks have world size %d, want 8", k.worldSize)
		}
	}
	w.until(2, "both gangs succeed", func() bool { return w.state(high) == gang.Succeeded && w.state(low) == gang.Succeeded })
}

// An elastic gang that gets more GPUs than it requested has more ranks, and all their reports count.
func TestElasticGang_ReportsProgressAfterGrowing(t *testing.T) {
	w := readyWorld(t, 37, 2, 2)
	spec := tierSpec("background", 8, 8)
	spec.Elastic = []gang.Size{{GPUs: 8, Run: 20 * time.Minute}, {GPUs: 16, Run: 10 * time.Minute}}
	spec.Estimate = 20 * time.Minute
	id := w.submit(spec)
	w.until(20, "steps on 16 GPUs", func() bool {
		g := w.core.gangs.Get(id)
		return g.Members().GPUs() == 16 && g.Progress().Step > 0
	})
}

// usageByTenant returns each tenant's current plus past usage, in GPUs.
func (w *world) usageByTenant() map[string]float64 {
	out := make(map[string]float64)
	for _, r := range w.core.View().Shares().Tenants {
		if use := float64(r.Running) + r.Past; use > 0 {
			out[r.Name] = use
		}
	}
	return out
}

// A new leader restores each tenant's usage, both charged and running. It also adopts the running gangs, so that they
// can be preempted as before.
func TestFailover_RestoresUsageAndRunningGangs(t *testing.T) {
	w := readyWorld(t, 32, 2, 2)
	done := w.submit(tierSpec("production", 16, 8))
	w.until(2, "success", func() bool { return w.state(done) == gang.Succeeded && w.core.lanes.Count() == 0 })
	spec := tierSpec("background", 16, 8)
	spec.Tenant = "a"
	low := w.submit(spec)
	w.until(2, "running", func() bool { return w.state(low) == gang.Running })
	w.now = w.now.Add(10 * time.Second)
	w.send(msg.Tick{})
	w.submit(tierSpec("background", 16, 8)) // makes the engine account for the elapsed time
	before := w.usageByTenant()
	w.startTerm(2)
	for tenant, want := range before {
		if got := w.usageByTenant()[tenant]; math.Abs(got-want) > 1e-4 || got <= 0 {
			t.Errorf("tenant %s uses %f, and %f after a failover", tenant, want, got)
		}
	}
	w.until(2, "the leader schedules", func() bool { return w.core.step.Deciding() })
	high := w.submit(tierSpec("interactive", 8, 8))
	if w.state(low) != gang.Preempting {
		t.Errorf("the failover left gang %s %s when another needs its GPUs", low, w.state(low))
	}
	w.until(2, "the preemptor's start", func() bool { return w.state(high) == gang.Running })
	w.until(2, "all ended", func() bool { return len(w.ended) == 4 && w.core.lanes.Count() == 0 })
	w.checkLedger()
}

// A gang that is already stopping, for any reason, is not also preempted.
func TestPreemption_SkipsAStoppingGang(t *testing.T) {
	w := readyWorld(t, 33, 2, 2)
	low := w.submit(tierSpec("background", 16, 8))
	w.until(2, "running", func() bool { return w.state(low) == gang.Running })
	w.now = w.now.Add(time.Second)
	for _, k := range w.keepers {
		k.hung = true
	}
	w.send(msg.CancelRequest{ID: low, Reply: 900})
	high := w.submit(tierSpec("interactive", 8, 8))
	if w.state(low) != gang.Stopping || w.core.gangs.Get(low).Why() != "cancelled" {
		t.Errorf("the gang is %s: %s", w.state(low), w.core.gangs.Get(low).Why())
	}
	w.unhangAll()
	w.until(2, "success", func() bool { return w.state(high) == gang.Succeeded && w.state(low) == gang.Cancelled })
}
