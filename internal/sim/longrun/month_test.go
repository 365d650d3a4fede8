package longrun

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim/soak"
)

// To inspect a failure, rerun it with RAPID_SEED and -artifacts, and pass the scenario to gangd sim -until 720h.
func TestMonth_Properties(t *testing.T) {
	for seed := range soak.Seeds(t, 1) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := generate(seed)
			h := w.run(t, month)
			t.Logf("%d nodes, %d gangs, %d starts, utilization %.1f%%", len(h.scenario.Nodes), w.gangs, len(h.attempts), 100*h.summary.Utilization)
			h.checkGuarantee(w.guaranteed)
			h.checkShares(w.weights)
			h.checkOverhead()
			h.checkMinRun()
		})
	}
}

// checkGuarantee checks each wait during which all of the owner's gangs fit its guarantee.
func (h *history) checkGuarantee(guaranteed int) {
	var owned []*life
	for _, g := range h.scenario.Gangs {
		if g.Spec.Tenant == owner {
			owned = append(owned, h.gangs[g.ID])
		}
	}
	checked, longest := 0, time.Duration(0)
	for _, g := range owned {
		for _, wait := range g.waits {
			allowed, demand := span{wait.from, h.returnedBy(wait.from)}, 0
			for _, other := range owned {
				if other.overlap(allowed) > 0 {
					demand += other.Spec.GPUs
				}
			}
			if demand <= guaranteed && allowed.to < month && h.fitsWithoutBorrowers(g, allowed) {
				h.within(g.ID, "get its guarantee", wait, allowed.to-allowed.from)
				checked, longest = checked+1, max(longest, min(wait.to, month)-wait.from)
			}
		}
	}
	h.t.Logf("guarantee: %d waits, the longest %s", checked, longest.Round(time.Second))
	if checked < 10 {
		h.t.Error("too few waits were within the guarantee")
	}
}

// returnedBy is the documented bound for a guarantee: the running gangs' protection, and then the grace.
func (h *history) returnedBy(at time.Duration) time.Duration {
	unprotected, stretched := at, grace
	for _, a := range h.attempts {
		if a.from > at || a.to < at {
			continue
		}
		c := a.gang.Spec.Checkpoint
		protection := min(2*(c.Cost+c.Restore), 15*time.Minute)
		for _, earlier := range a.gang.attempts[:a.Attempt-1] {
			lost := float64(earlier.Lost) / float64(earlier.GPUs) / slowest
			protection = max(protection, 2*time.Duration(lost*float64(time.Second)))
		}
		unprotected, stretched = max(unprotected, a.from+c.Restore+protection), max(stretched, 2*c.Cost)
	}
	return unprotected + stretched
}

// fitsWithoutBorrowers reports whether a gang fits beside its owner's other gangs and those of higher tiers.
func (h *history) fitsWithoutBorrowers(g *life, during span) bool {
	taken, members := make(map[string]int), make(map[string]int)
	for _, a := range h.attempts {
		if s := a.gang.Spec; a.gang != g && (s.Tenant == owner || s.Tier == "interactive") && a.overlap(during) > 0 {
			for _, m := range a.Members {
				taken[m.Node] += len(m.GPUs)
			}
		}
	}
	for _, n := range h.scenario.Nodes {
		if model := n.GPUs[0].Model; gang.GPUMatches(g.Spec.GPU, model) && len(n.GPUs)-taken[n.ID] >= g.Spec.GPUsPerNode {
			if members[model]++; members[model] == g.Spec.Members() {
				return true
			}
		}
	}
	return false
}

// checkShares compares GPU time with weights, over the hours that begin with all busy tenants waiting.
func (h *history) checkShares(weights []float64) {
	held, hours := make(map[string]float64), 0
	for at := time.Duration(0); at < month; at += time.Hour {
		if !h.contended(at, len(weights)) {
			continue
		}
		hours++
		for _, a := range h.attempts {
			if d := a.overlap(span{at, at + time.Hour}); d > 0 {
				held[a.gang.Spec.Tenant] += float64(a.GPUs) * d.Hours()
			}
		}
	}
	var allHeld, allWeights, worst float64
	for i, weight := range weights {
		allHeld, allWeights = allHeld+held[busyTenant(i)], allWeights+weight
	}
	ratios := make([]float64, len(weights))
	for i, weight := range weights {
		ratios[i] = held[busyTenant(i)] / allHeld / (weight / allWeights)
		worst = max(worst, math.Abs(ratios[i]-1))
	}
	h.t.Logf("shares: weights %v got %.3f of their share in %d contended hours", weights, ratios, hours)
	if hours < 360 {
		h.t.Error("less than half of the month was contended")
	}
	if worst > 0.1 {
		h.t.Errorf("a tenant is %.1f%% off its weighted share, want at most 10%%", 100*worst)
	}
}

func (h *history) contended(at time.Duration, tenants int) bool {
	waiting := make(map[string]bool)
	for _, g := range h.gangs {
		if slices.ContainsFunc(g.waits, func(s span) bool { return s.from <= at && at < s.to }) {
			waiting[g.Spec.Tenant] = true
		}
	}
	for i := range tenants {
		if !waiting[busyTenant(i)] {
			return false
		}
	}
	return true
}

// reclaimed reports whether the attempt was preempted within its tier.
func (a *attempt) reclaimed() bool {
	return a.Cause == scheduler.Preempted && a.preemptor.Spec.Tier == a.gang.Spec.Tier
}

// checkOverhead adds up the saves, restores and lost work of moves and reclaims.
func (h *history) checkOverhead() {
	cost, stops := 0.0, 0
	for _, a := range h.attempts {
		if a.Cause == scheduler.Moved || a.reclaimed() {
			stops++
			cost += float64(a.Lost) + float64(a.GPUs)*(a.to-a.ordered+a.gang.Spec.Checkpoint.Restore).Seconds()
		}
	}
	share := cost / float64(h.summary.Utilization*h.summary.GPUSeconds.Capacity)
	h.t.Logf("overhead: %d reclaims and %d moves cost %.2f%% of the allocated GPU time", stops-h.summary.Moves, h.summary.Moves, 100*share)
	if share >= 0.02 {
		h.t.Error("the overhead is not under 2%")
	}
}

// checkMinRun checks that an attempt has its minimum run before it is moved, reclaimed by fair share, or
// displaced by a gang that it displaced to start.
func (h *history) checkMinRun() {
	for _, a := range h.attempts {
		c := a.gang.Spec.Checkpoint
		ran, minRun := a.ordered-a.from, max(60*(c.Cost+c.Restore), 15*time.Minute)
		displaced := func(b *attempt) bool {
			return b.preemptor == a.gang && b.to <= a.from && b.to >= a.gang.waits[a.Attempt-1].from
		}
		switch {
		case ran >= minRun:
		case a.Cause == scheduler.Moved, a.reclaimed() && a.preemptor.Spec.Tenant != owner:
			h.t.Errorf("at %s, %s was %s after %s of its minimum run of %s", a.ordered, a.gang.ID, a.Cause, ran, minRun)
		case a.preemptor != nil && slices.ContainsFunc(a.preemptor.attempts, displaced):
			h.t.Errorf("at %s, %s and %s displaced each other within %s, want at least %s", a.ordered, a.gang.ID, a.preemptor.ID, ran, minRun)
		}
	}
}
