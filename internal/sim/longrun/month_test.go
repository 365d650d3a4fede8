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

// maxWait is the documented bound on a wait for lower tiers and borrowers. The checks allow a second more.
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
			histories := make(map[behavior]*history)
			for _, c := range behaviors {
				t.Run(string(c), func(t *testing.T) {
					w := generate(seed, c)
					h := &history{w.Run(t, month), t}
					t.Logf("%d nodes, %d gangs, %d starts, utilization %.1f%%", len(h.Scenario.Nodes), w.gangs, len(h.Attempts), 100*h.Summary.Utilization)
					h.checkTiers()
					h.checkGuarantee()
					h.checkIdleGPUs()
					h.checkNewcomers(w.weights)
					h.checkOverhead()
					histories[c] = h
				})
			}
			for _, c := range behaviors[1:] {
				if histories[honest] != nil && histories[c] != nil {
					checkGain(t, histories, c)
				}
			}
		})
	}
}

var ranks = map[string]int{"interactive": 0, "production": 1, "background": 2}

func rank(g *Life) int { return ranks[g.Spec.Tier] }

func hasGuarantee(g *Life) bool { return g.Spec.Tenant == owner || g.Spec.Tenant == resident }

func (h *history) gangsWhere(match func(*Life) bool) (out []*Life) {
	for _, g := range h.Scenario.Gangs {
		if match(h.Gangs[g.ID]) {
			out = append(out, h.Gangs[g.ID])
		}
	}
	return out
}

// checkTiers looks for a gang that has no competitor in the queue, and waits only for lower tiers.
func (h *history) checkTiers() {
	for _, w := range h.windows(maxWait) {
		waiting := h.gangsWhere(w.waitsIn)
		for _, g := range waiting {
			rival := func(o *Life) bool { return o != g && (rank(o) <= rank(g) || hasGuarantee(o)) }
			if g.Spec.Tenant == capped || !w.waitsThroughout(g) || slices.ContainsFunc(waiting, rival) {
				continue
			}
			withinMinShare := g.Spec.Tenant != previews && float64(g.Spec.GPUs) <= 0.05*float64(w.capacity())
			blocks := func(a *Attempt) bool {
				return w.savesForAnother(a, g) || rank(a.Gang) <= rank(g) || hasGuarantee(a.Gang) || withinMinShare
			}
			if w.fits(g, blocks) && !w.fitsIdle(g) {
				h.t.Errorf("tiers: %s waited for lower tiers from %s to %s", g.ID, w.From, w.To)
				return
			}
		}
	}
}

// guarantee returns the effective size of each of the two guarantees in a window.
func (h *history) guarantee(w *window) int {
	configured := h.Scenario.Rules.Tenants[slices.IndexFunc(h.Scenario.Rules.Tenants, func(t scheduler.Tenant) bool { return t.Name == owner })].Guaranteed
	return min(configured, w.capacity()/2)
}

// checkGuarantee looks for a wait during which all of the owner's gangs were within its guarantee.
func (h *history) checkGuarantee() {
	owned := h.gangsWhere(func(g *Life) bool { return g.Spec.Tenant == owner })
	for _, w := range h.windows(maxWait) {
		guaranteed := h.guarantee(w)
		demand := 0
		for _, g := range owned {
			if g.Overlap(w.Span) > 0 {
				demand += g.Spec.GPUs
			}
		}
		if demand > guaranteed || !w.steady() {
			continue
		}
		residents, _ := w.held(resident)
		for _, g := range owned {
			borrows := residents > guaranteed && g.Spec.GPUs <= 4 // preempting one of the resident's gangs frees enough GPUs
			blocks := func(a *Attempt) bool {
				return w.savesForAnother(a, g) || rank(a.Gang) < rank(g) || a.Gang.Spec.Tenant == owner || a.Gang.Spec.Tenant == resident && !borrows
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

// checkIdleGPUs looks for a gang that can yield, and waits for hours although GPUs and quota are unused.
func (h *history) checkIdleGPUs() {
	for _, w := range h.windows(2 * time.Hour) {
		_, quotaUsed := w.held(capped)
		for _, g := range h.gangsWhere(w.waitsThroughout) {
			if !savesCheaply(g) || w.awaitsFasterGPUs(g) || g.Spec.Tenant == capped && quotaUsed+g.Spec.GPUs > 8 {
				continue
			}
			if w.fitsIdle(g) {
				h.t.Errorf("idle: %s waited beside idle GPUs from %s to %s", g.ID, w.From, w.To)
				return
			}
		}
	}
}

// checkNewcomers checks that the visitor starts a short gang within 30 minutes, and a batch within an hour, if the
// gangs of tenants above their share save cheaply and would free enough GPUs.
func (h *history) checkNewcomers(weights []float64) {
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
		if !w.waitsThroughout(g) || w.To > month || !w.steady() || w.changesHands() {
			continue
		}
		all := 0
		for i := range weights {
			_, held := w.held(busyTenant(i))
			all += held
		}
		excess := make(map[string]float64)
		for i, weight := range weights {
			held, _ := w.held(busyTenant(i))
			excess[busyTenant(i)] = float64(held) - float64(all)*weight/total
		}
		batch := len(h.gangsWhere(func(o *Life) bool { return o.Spec.Tenant == visitor && o.At == g.At }))
		blocks := func(a *Attempt) bool {
			return !savesCheaply(a.Gang) || excess[a.Gang.Spec.Tenant] < float64(batch*g.Spec.GPUs)
		}
		share := float64(all) / (total + 3) // the visitor, the owner and the capped tenant have a weight of 1
		if float64(batch*g.Spec.GPUs) <= share && w.membersThatFit(g, blocks) >= batch {
			h.t.Errorf("newcomer: %s waited from %s to %s", g.ID, w.From, w.To)
			return
		}
	}
}

// checkGain compares the first busy tenant's useful GPU time with that of the month in which it is honest.
// The months diverge by chance too, so it may gain a tenth, and its largest gang.
func checkGain(t *testing.T, histories map[behavior]*history, c behavior) {
	tenant := busyTenant(0)
	largest := 0.0
	for _, g := range histories[honest].gangsWhere(func(g *Life) bool { return g.Spec.Tenant == tenant }) {
		largest = math.Max(largest, float64(g.Spec.GPUs)*g.Duration.Seconds()/slowest)
	}
	want := histories[honest].useful(tenant, overloaded)
	got := histories[c].useful(tenant, overloaded)
	t.Logf("a tenant that %s gets %.3f of what it would otherwise", c, got/want)
	if got > 1.1*want+largest {
		t.Errorf("gain: a tenant that %s gets %.0f GPU-hours instead of %.0f", c, got/3600, want/3600)
	}
}

// reclaimed reports whether the attempt was preempted within its tier.
func reclaimed(a *Attempt) bool {
	return a.Cause == scheduler.Preempted && a.Preemptor.Spec.Tier == a.Gang.Spec.Tier
}

// checkOverhead adds up the saves and restores of moves and reclaims.
func (h *history) checkOverhead() {
	cost := 0.0
	stops := 0
	for _, a := range h.Attempts {
		if c := a.Gang.Spec.Checkpoint; c != nil && (a.Cause == scheduler.Moved || reclaimed(a)) {
			stops++
			cost += float64(a.Lost) + float64(a.GPUs)*(a.To-a.Ordered+c.Restore).Seconds()
		}
	}
	share := cost / float64(h.Summary.Utilization*h.Summary.GPUSeconds.Capacity)
	h.t.Logf("%d reclaims and %d moves cost %.2f%% of the allocated GPU time", stops-h.Summary.Moves, h.Summary.Moves, 100*share)
	if share >= 0.05 {
		h.t.Error("overhead: it is not under 5%")
	}
}
