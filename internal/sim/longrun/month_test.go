package longrun

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
	. "github.com/gangd/gangd/internal/sim/scenariotest"
	"github.com/gangd/gangd/internal/sim/soak"
)

// maxWait is the documented limit on how long a gang waits for lower tiers, or for gangs that borrow its guaranteed
// GPUs. It includes one second of slack.
const maxWait = 15*time.Minute + time.Second

// TestMonth_Properties checks the rules of docs/start/tiers.md against the records of generated months.
// To inspect a failure, rerun it with RAPID_SEED and -artifacts, and pass the scenario to gangd sim -until 720h.
func TestMonth_Properties(t *testing.T) {
	for seed := range soak.Seeds(t, 2) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			behaviors := []behavior{honest, lying}
			if seed%4 == 2 {
				behaviors = append(behaviors, neverSaves)
			}
			histories := make(map[behavior]*historyChecker)
			for _, b := range behaviors {
				t.Run(string(b), func(t *testing.T) {
					w := generate(seed, b)
					h := newHistoryChecker(t, w.Run(t, month))
					t.Logf("%d nodes, %d gangs, %d starts, utilization %.1f%%", len(h.Scenario.Nodes), w.gangCount, len(h.Attempts), 100*h.Summary.Utilization)
					h.checkTiers()
					h.checkGuarantee()
					h.checkIdleGPUs()
					h.checkNewcomers(w.weights)
					h.checkOverhead()
					h.checkGuesses()
					histories[b] = h
				})
			}
			for _, b := range behaviors[1:] {
				if histories[honest] != nil && histories[b] != nil {
					checkGain(t, histories, b)
				}
			}
		})
	}
}

// tierOrder numbers the tiers. A lower number is a higher priority.
var tierOrder = map[string]int{"interactive": 0, "production": 1, "background": 2}

func tierIndex(g *Life) int { return tierOrder[g.Spec.Tier] }

func hasGuarantee(g *Life) bool { return g.Spec.Tenant == owner || g.Spec.Tenant == resident }

func (h *historyChecker) gangsWhere(match func(*Life) bool) (out []*Life) {
	for _, g := range h.lives {
		if match(g) {
			out = append(out, g)
		}
	}
	return out
}

// checkTiers fails the test if a gang waits longer than maxWait only because lower tiers hold the GPUs, while no
// pending gang competes with it.
func (h *historyChecker) checkTiers() {
	for _, w := range h.windows(maxWait) {
		waiting := h.gangsWhere(w.waitsIn)
		for _, g := range waiting {
			competes := func(o *Life) bool { return o != g && (tierIndex(o) <= tierIndex(g) || hasGuarantee(o)) }
			if g.Spec.Tenant == capped || !w.waitsThroughout(g) || slices.ContainsFunc(waiting, competes) {
				continue
			}
			withinMinShare := g.Spec.Tenant != previews && float64(g.Spec.GPUs) <= 0.05*float64(w.capacity())
			blocks := func(a *Attempt) bool {
				return tierIndex(a.Gang) <= tierIndex(g) || hasGuarantee(a.Gang) || withinMinShare
			}
			if w.fits(g, blocks) && !w.fitsIdle(g) {
				h.t.Errorf("tiers: %s waited for lower tiers from %s to %s", g.ID, w.From, w.To)
				return
			}
		}
	}
}

// guarantee returns the GPUs that are guaranteed to the owner in a window, and equally to the resident. An outage can
// reduce them to half of the healthy GPUs.
func (h *historyChecker) guarantee(w *window) int {
	configured := h.Scenario.Rules.Tenants[slices.IndexFunc(h.Scenario.Rules.Tenants, func(t scheduler.Tenant) bool { return t.Name == owner })].Guaranteed
	return min(configured, w.capacity()/2)
}

// checkGuarantee fails the test if one of the owner's gangs waits longer than maxWait for borrowers, while all of the
// owner's gangs fit in its guarantee.
func (h *historyChecker) checkGuarantee() {
	owned := h.gangsWhere(func(g *Life) bool { return g.Spec.Tenant == owner })
	for _, w := range h.windows(maxWait) {
		guaranteed := h.guarantee(w)
		demand := 0
		for _, g := range owned {
			if g.Overlap(w.Span) > 0 {
				demand += g.Spec.GPUs
			}
		}
		if demand > guaranteed || !w.hasStableCapacity() {
			continue
		}
		residentGPUs, _ := w.heldGPUs(resident)
		for _, g := range owned {
			borrows := residentGPUs > guaranteed && g.Spec.GPUs <= 4 // preempting one of the resident's gangs frees enough GPUs
			blocks := func(a *Attempt) bool {
				return tierIndex(a.Gang) < tierIndex(g) || a.Gang.Spec.Tenant == owner || a.Gang.Spec.Tenant == resident && !borrows
			}
			if w.waitsThroughout(g) && w.fits(g, blocks) && !w.awaitsFasterGPUs(g) {
				h.t.Errorf("guarantee: %s waited for borrowers from %s to %s", g.ID, w.From, w.To)
				return
			}
		}
	}
}

func savesCheaply(g *Life) bool {
	c := g.Spec.Checkpoint
	return c != nil && c.Cost+c.Restore <= 150*time.Second
}

// checkIdleGPUs fails the test if a gang that saves cheaply waits for two hours although it fits on idle GPUs and
// within its quota.
func (h *historyChecker) checkIdleGPUs() {
	for _, w := range h.windows(2 * time.Hour) {
		_, quotaUsed := w.heldGPUs(capped)
		for _, g := range h.gangsWhere(w.waitsThroughout) {
			if !savesCheaply(g) || w.awaitsFasterGPUs(g) || g.Spec.Tenant == capped && quotaUsed+g.Spec.GPUs > 8 {
				continue
			}
			if w.fitsIdle(g) {
				h.t.Errorf("idle: %s waited from %s to %s although it fit on idle GPUs", g.ID, w.From, w.To)
				return
			}
		}
	}
}

// checkNewcomers checks that the visitor starts a short gang within 30 minutes, and a batch of gangs within an hour.
// It does so only if enough GPUs are held by gangs that save cheaply and belong to tenants above their share.
func (h *historyChecker) checkNewcomers(weights []float64) {
	total := 0.0
	for _, weight := range weights {
		total += weight
	}
	for _, g := range h.gangsWhere(func(g *Life) bool { return g.Spec.Tenant == visitor }) {
		limit := 30 * time.Minute
		if g.Spec.Checkpoint != nil {
			limit = time.Hour
		}
		w := h.window(g.At, limit)
		if !w.waitsThroughout(g) || w.To > month || !w.hasStableCapacity() || w.hasWideStart() {
			continue
		}
		busyGPUs := 0
		for i := range weights {
			_, held := w.heldGPUs(busyTenant(i))
			busyGPUs += held
		}
		excess := make(map[string]float64)
		for i, weight := range weights {
			held, _ := w.heldGPUs(busyTenant(i))
			excess[busyTenant(i)] = float64(held) - float64(busyGPUs)*weight/total
		}
		batch := len(h.gangsWhere(func(o *Life) bool { return o.Spec.Tenant == visitor && o.At == g.At }))
		blocks := func(a *Attempt) bool {
			return !savesCheaply(a.Gang) || excess[a.Gang.Spec.Tenant] < float64(batch*g.Spec.GPUs)
		}
		share := float64(busyGPUs) / (total + 3) // the visitor, the owner and the capped tenant have a weight of 1
		if float64(batch*g.Spec.GPUs) <= share && w.membersThatFit(g, w.takenGPUs(blocks)) >= batch {
			h.t.Errorf("newcomer: %s waited from %s to %s although tenants above their share could have been preempted", g.ID, w.From, w.To)
			return
		}
	}
}

// checkGain checks that the first busy tenant gains no useful GPU time from behavior b, compared with being honest.
// The two simulations also diverge by chance, so the check tolerates a gain of 10% plus the work of the tenant's
// largest gang.
func checkGain(t *testing.T, histories map[behavior]*historyChecker, b behavior) {
	tenant := busyTenant(0)
	largest := 0.0
	for _, g := range histories[honest].gangsWhere(func(g *Life) bool { return g.Spec.Tenant == tenant }) {
		largest = math.Max(largest, float64(g.Spec.GPUs)*g.Duration.Seconds()/slowestSpeed)
	}
	want := histories[honest].usefulGPUSeconds(tenant, overloadPeriod)
	got := histories[b].usefulGPUSeconds(tenant, overloadPeriod)
	t.Logf("a tenant that %s gets %.3f times the GPU time of an honest tenant", b, got/want)
	if got > 1.1*want+largest {
		t.Errorf("gain: a tenant that %s gets %.0f GPU-hours instead of %.0f", b, got/3600, want/3600)
	}
}

// wasReclaimed reports whether a gang of the same tier preempted the attempt.
func wasReclaimed(a *Attempt) bool {
	return a.Cause == scheduler.Preempted && a.Preemptor.Spec.Tier == a.Gang.Spec.Tier
}

// checkOverhead checks that moves and reclaims cost less than 5% of the allocated GPU time in saves, restores and lost work.
func (h *historyChecker) checkOverhead() {
	cost := 0.0
	stops := 0
	for _, a := range h.Attempts {
		if c := a.Gang.Spec.Checkpoint; c != nil && (a.Cause == scheduler.Moved || wasReclaimed(a)) {
			stops++
			cost += float64(a.Lost) + float64(a.GPUs)*(a.To-a.Ordered+c.Restore).Seconds()
		}
	}
	share := cost / float64(h.Summary.Utilization*h.Summary.GPUSeconds.Capacity)
	h.t.Logf("%d reclaims and %d moves cost %.2f%% of the allocated GPU time", stops-h.Summary.Moves, h.Summary.Moves, 100*share)
	if share >= 0.05 {
		h.t.Error("overhead: reclaims and moves cost at least 5 percent of the allocated GPU time, want less")
	}
}

// checkGuesses fails the test if a gang whose owner gave no estimate loses 15 minutes of work to a gang that has
// neither a higher tier nor a guarantee. Whatever its estimate, a gang may lose as much as a save would have cost.
func (h *historyChecker) checkGuesses() {
	for _, a := range h.Attempts {
		g := a.Gang
		guessed := g.Spec.Estimate == 0 || g.Spec.LearnedEstimate
		if !guessed || a.Cause != scheduler.Preempted || tierIndex(a.Preemptor) < tierIndex(g) || hasGuarantee(a.Preemptor) {
			continue
		}
		lost := time.Duration(float64(a.Lost) / float64(a.GPUs) * float64(time.Second))
		cheaperThanSaving := g.Spec.Checkpoint != nil && lost <= g.Spec.Checkpoint.Cost
		if lost >= 15*time.Minute && !cheaperThanSaving {
			h.t.Errorf("guess: %s lost %s of work to %s at %s", g.ID, lost.Round(time.Second), a.Preemptor.ID, a.To)
			return
		}
	}
}
