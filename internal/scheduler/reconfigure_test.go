package scheduler

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/sim/soak"
)

func (h *harness) reconfigure(change func(*Config)) {
	h.t.Helper()
	rules := h.e.Rules()
	rules.Tiers = slices.Clone(rules.Tiers)
	change(&rules)
	h.apply(Reconfigure{rules})
}

func (h *harness) requireWaitCode(id gang.ID, want client.WaitCode) {
	h.t.Helper()
	if pending := h.e.state.Queue.ByID[id]; pending == nil || pending.Wait.Code != want {
		h.t.Fatalf("%s is not pending with code %s: %+v", id, want, h.decisions)
	}
}

func TestReconfigure_AppliesAndLiftsAQuota(t *testing.T) {
	h := newHarness(t, benchNode("n-0", "l0"))
	h.submitNodes("a", "first", 1, time.Hour)
	h.submitNodes("a", "second", 1, time.Hour)
	h.reconfigure(func(c *Config) { c.Tenants = []Tenant{{Name: "a", MaxGPUs: 4}} })
	h.requireWaitCode("second", client.WaitQuota)
	h.apply(NodeSet{benchNode("n-1", "l0")})
	h.requireWaitCode("second", client.WaitQuota)
	h.reconfigure(func(c *Config) { c.Tenants = nil })
	if !h.isRunning("second") || h.e.state.Runs.ByID["first"].Stop != nil {
		t.Errorf("want both gangs running: %+v", h.decisions)
	}
}

func TestReconfigure_AppliesGuaranteeAndProtectionToRunningGangs(t *testing.T) {
	h := newHarness(t, benchNode("n-0", "l0"))
	h.submitNodes("borrower", "first", 1, time.Hour)
	h.submitNodes("owner", "second", 1, time.Hour)
	h.reconfigure(func(c *Config) {
		c.Tenants = []Tenant{{Name: "owner", Guaranteed: 8}}
		c.Tiers[1].Protected = time.Minute
	})
	h.requireWaitCode("second", client.WaitCapacity)
	h.advance(2 * time.Minute)
	h.requireWaitCode("second", client.WaitVictims)
}

func TestReconfigure_DemotesTheGangsOfARemovedTier(t *testing.T) {
	h := newHarness(t, benchNode("n-0", "l0"))
	for _, g := range [][2]string{{"running", "high"}, {"demoted", "high"}, {"other", "low"}} {
		h.submit(gangNeeding(g[0], g[1], 8, gang.Need{}, time.Hour))
	}
	h.reconfigure(func(c *Config) { c.Tiers = c.Tiers[1:] })
	if got := restoredEngine(t, h.e, h.e.Rules()).queuedIDs(); !slices.Equal(got, []gang.ID{"other", "demoted"}) || !h.isRunning("running") {
		t.Errorf("the queue is %v, want [other demoted] with the first gang still running", got)
	}
	if _, err := h.e.Check(*h.e.state.Queue.ByID["demoted"].Spec); err == nil {
		t.Error("the removed tier accepts new gangs")
	}
}

// reloadingFuzzer also changes the configuration. It leaves the settings alone that the fuzzer's preemption checks rely on.
type reloadingFuzzer struct{ *fuzzer }

func (fz reloadingFuzzer) Reconfigure(t *rapid.T) {
	draw := func(label string, of ...int) int { return rapid.SampledFrom(of).Draw(t, label) }
	seconds := func(label string, of ...int) time.Duration { return time.Duration(draw(label, of...)) * time.Second }
	c := fz.cfg
	c.Tiers = append(slices.Clone(c.Tiers[:3]), Tier{Name: "extra", Priority: draw("priority", 0, 9)})[:draw("tiers", 3, 4)]
	c.Tiers[0].MinShare = float64(draw("min_share", 0, 3)) / 10
	c.Tiers[0].Protected = seconds("protected", 0, 300)
	c.Tiers[1].Preempts = []string{"low", "mid"}[:draw("preempts", 0, 1, 2)]
	c.Tenants = []Tenant{{Name: "b", Guaranteed: draw("guaranteed", 0, 8, 32)}, {Name: "a", Weight: float64(draw("weight", 1, 5))}}[:draw("tenants", 0, 1, 2)]
	if len(fz.e.state.Plans.All) == 0 { // A plan completes even above a lowered quota, so change quotas only without plans.
		c.Tenants = append(c.Tenants, Tenant{Name: "c", MaxGPUs: draw("max_gpus", 0, 2, 16)})
	}
	c.Models = []Model{
		{Name: "wan", Load: seconds("load", 0, 40), Speed: map[string]float64{"B200": float64(draw("speed", 1, 2))}},
		{Name: "ltx", Load: 20 * time.Second, MinWarm: draw("min_warm", 0, 2)},
	}[:draw("models", 0, 1, 2)]
	c.HalfLife = seconds("half_life", 0, 60, 3600)
	if len(fz.e.state.Plans.All) == 0 {
		c.Require = rapid.SampledFrom(append([]string{""}, c.Levels...)).Draw(t, "require")
	}
	c = drawOrganizations(t, c)
	fz.cfg = c
	must(t, fz.apply(t, Reconfigure{c}))
	fz.checkTwinState(t)
	fz.twin = restoredEngine(t, fz.e, c)
}

// After a Reconfigure the invariants hold, and the engine decides like one that was built with the new configuration.
func TestReconfigure_MatchesARestoredEngine(t *testing.T) {
	soak.Check(t, 10_000, func(t *rapid.T) int {
		fz := newFuzzer(t)
		for range 4 {
			fz.Node(t)
		}
		for range 8 {
			fz.Submit(t)
		}
		t.Repeat(rapid.StateMachineActions(reloadingFuzzer{fz}))
		fz.checkTwinState(t)
		return fz.eventCount
	})
}

// BenchmarkReconfigure takes the slow path: every queued gang gets a new shape.
func BenchmarkReconfigure(b *testing.B) {
	bc := newBenchCluster(b, 2000, 0, 1)
	var all Together
	for range 100_000 {
		spec := bc.shapes[bc.rng.IntN(len(bc.shapes))]
		spec.Model = "wan"
		all = append(all, bc.submission(spec))
	}
	bc.apply(all)
	rules := bc.e.Rules()
	for speed := 2.0; b.Loop(); speed++ {
		rules.Models = []Model{{Name: "wan", Speed: map[string]float64{"H100": speed}}}
		bc.apply(Reconfigure{rules})
	}
}
