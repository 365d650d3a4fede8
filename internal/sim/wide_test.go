package sim

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim/soak"
)

// A gang that needs all or most of the cluster starts despite an endless stream of small gangs, from its own tenant
// and others, that each fit immediately. It starts within the work ahead of it divided by the capacity, plus two of
// the longest estimates.
//
// The work ahead of it is the gangs that are running when it arrives, and those that precede it in the order and
// start first. While older gangs of its own tenant are pending, that is every gang that starts. Afterwards it is the
// gangs of tenants with lower usage per weight. Backfill must not delay it.
//
// Other tenants' gangs may keep taking the GPUs that it waits for, until it has been the first blocked gang for 5
// minutes and keeps its position. With several tenants, the limit therefore includes those 5 minutes, and the time
// for which a pending gang of another tenant was ahead of it.
func TestWideGangs_StartWithinABound(t *testing.T) {
	const keepsPlace = 5 * time.Minute
	soak.Check(t, 100_000, func(t *rapid.T) int {
		w := newWorkload(t, rapid.IntRange(1, 6).Draw(t, "nodes"), longestRun*time.Duration(rapid.IntRange(1, 20).Draw(t, "half-life")))
		tenants := tenantNames[:rapid.IntRange(1, 4).Draw(t, "tenants")]
		small := rapid.SampledFrom([]int{1, 2, 4, 8}).Draw(t, "small") // one size, so that small gangs do not block each other
		for _, name := range tenants {
			w.addTenant(scheduler.Tenant{Name: name, Weight: rapid.SampledFrom([]float64{0.5, 1, 2}).Draw(t, "weight")})
			load := rapid.SampledFrom([]float64{0.3, 1.2}).Draw(t, "load")
			w.addStream(w.drawKinds(name, "production", small, false, small), load)
		}
		spec := &gang.Spec{Name: "wide", Tenant: "a", Tier: "production", GPUsPerNode: 8, Estimate: longestRun}
		spec.GPUs = w.gpus() - 8*rapid.IntRange(0, len(w.scenario.Nodes)/3).Draw(t, "spared")
		arrival := time.Duration(rapid.IntRange(0, 600).Draw(t, "arrival")) * time.Second
		wide := w.arrive(arrival, gangKind{spec, longestRun})
		a := newWorkAhead(w, wide)
		events := w.simulate(a.observe)
		limit := time.Duration(a.work/float64(w.gpus())*float64(time.Second)) + 2*longestRun
		if len(tenants) > 1 {
			limit += keepsPlace + a.notFirst
		}
		if a.started < 0 && w.end-arrival > limit || a.started > arrival+limit {
			t.Fatalf("a gang of %d of the %d GPUs arrived at %s with %.0f GPU-seconds ahead of it, and started too late, at %s (negative means never)", spec.GPUs, w.gpus(), arrival, a.work, a.started)
		}
		return events
	})
}

// workAhead adds up the work that precedes a gang in the order, in GPU-seconds.
type workAhead struct {
	*ledger
	gang    gang.ID
	waits   bool
	started time.Duration // negative until the gang starts
	work    float64
	// notFirst is the time for which pending gangs of other tenants were ahead of the gang.
	notFirst time.Duration
	// until holds the end of each running gang.
	until map[gang.ID]time.Duration
	seq   map[gang.ID]int
	// passed holds the gangs of the same tenant that backfilled past the gang.
	passed map[gang.ID]bool
	// older counts the older pending gangs of the same tenant.
	older int
}

func newWorkAhead(w *workload, id gang.ID) *workAhead {
	return &workAhead{ledger: newLedger(w.scenario), gang: id, started: -1, until: make(map[gang.ID]time.Duration), seq: make(map[gang.ID]int), passed: make(map[gang.ID]bool)}
}

func (a *workAhead) observe(r Record) error {
	if a.waits && slices.ContainsFunc(a.tenants, func(usage *tenantUsage) bool { return usage.waiting > 0 && a.hasLowerShare(usage) }) {
		a.notFirst += r.At - a.at
	}
	a.advance(r.At)
	switch f := r.Fact.(type) {
	case Submitted:
		a.seq[r.Gang] = len(a.seq)
		if !a.waits && a.isSameTenant(r.Gang) && r.Gang != a.gang {
			a.older++
		}
		if r.Gang == a.gang {
			a.waits = true
			for id, until := range a.until {
				a.work += float64(a.gangs[id].Spec.GPUs) * (until - r.At).Seconds()
			}
		}
	case Started:
		if r.Gang == a.gang {
			a.waits = false
			a.started = r.At
		}
		if a.waits && a.precedes(r.Gang) {
			a.work += float64(f.GPUs) * a.gangs[r.Gang].Duration.Seconds()
		}
		if a.isSameTenant(r.Gang) && (!a.waits || a.seq[r.Gang] < a.seq[a.gang]) {
			a.older--
		}
		if a.waits && a.isSameTenant(r.Gang) && a.older == 0 {
			a.passed[r.Gang] = true
		}
		a.until[r.Gang] = r.At + a.gangs[r.Gang].Duration
	case Stopped:
		delete(a.until, r.Gang)
		delete(a.passed, r.Gang)
	}
	return a.ledger.observe(r)
}

func (a *workAhead) isSameTenant(id gang.ID) bool {
	return a.gangs[id].Spec.Tenant == a.gangs[a.gang].Spec.Tenant
}

// precedes reports whether a gang that starts was before the wide gang in the order.
func (a *workAhead) precedes(id gang.ID) bool {
	if a.older > 0 || a.isSameTenant(id) {
		return a.older > 0
	}
	return a.hasLowerShare(a.byName[a.gangs[id].Spec.Tenant])
}

// hasLowerShare reports whether another tenant has lower usage per weight than the wide gang's tenant. Backfill past
// the wide gang does not count against its tenant.
func (a *workAhead) hasLowerShare(usage *tenantUsage) bool {
	const rounding = 1e-9 // the engine sums the usage at different times
	own := *a.byName[a.gangs[a.gang].Spec.Tenant]
	if usage.Name == own.Name {
		return false
	}
	for id := range a.passed {
		own.running -= a.gangs[id].Spec.GPUs
	}
	return usage.share() < own.share()+rounding
}
