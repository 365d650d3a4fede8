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

func (b *harness) reconfigure(change func(*Config)) {
	b.t.Helper()
	rules := b.e.Rules()
	rules.Tiers = slices.Clone(rules.Tiers)
	change(&rules)
	b.apply(Reconfigure{rules})
}

func (b *harness) wantCode(id gang.ID, want client.WaitCode) {
	b.t.Helper()
	if w := b.e.state.Queue.ByID[id]; w == nil || w.Wait.Code != want {
		b.t.Fatalf("%s is not pending with code %s: %+v", id, want, b.out)
	}
}

func TestReconfigureQuota(t *testing.T) {
	b := newHarness(t, benchNode("n-0", "l0"))
	b.submitOf("a", "first", 1, time.Hour)
	b.submitOf("a", "second", 1, time.Hour)
	b.reconfigure(func(c *Config) { c.Tenants = []Tenant{{Name: "a", MaxGPUs: 4}} })
	b.wantCode("second", client.WaitQuota)
	b.apply(NodeSet{benchNode("n-1", "l0")})
	b.wantCode("second", client.WaitQuota)
	b.reconfigure(func(c *Config) { c.Tenants = nil })
	if !b.isRunning("second") || b.e.state.Runs.ByID["first"].Stop != nil {
		t.Errorf("want both gangs running: %+v", b.out)
	}
}

func TestReconfigureGuaranteeAndProtection(t *testing.T) {
	b := newHarness(t, benchNode("n-0", "l0"))
	b.submitOf("borrower", "first", 1, time.Hour)
	b.submitOf("owner", "second", 1, time.Hour)
	b.reconfigure(func(c *Config) {
		c.Tenants = []Tenant{{Name: "owner", Guaranteed: 8}}
		c.Tiers[1].Protected = time.Minute
	})
	b.wantCode("second", client.WaitCapacity)
	b.advance(2 * time.Minute)
	b.wantCode("second", client.WaitVictims)
}

func TestReconfigureRemovesATier(t *testing.T) {
	b := newHarness(t, benchNode("n-0", "l0"))
	for _, g := range [][2]string{{"running", "high"}, {"demoted", "high"}, {"other", "low"}} {
		b.submit(gangNeeding(g[0], g[1], 8, gang.Need{}, time.Hour))
	}
	b.reconfigure(func(c *Config) { c.Tiers = c.Tiers[1:] })
	if got := restored(t, b.e, b.e.Rules()).queuedIDs(); !slices.Equal(got, []gang.ID{"other", "demoted"}) || !b.isRunning("running") {
		t.Errorf("the queue is %v", got)
	}
	if _, err := b.e.Check(*b.e.state.Queue.ByID["demoted"].Spec); err == nil {
		t.Error("the removed tier accepts new gangs")
	}
}

// reloadingFuzzer also changes the configuration, within what the fuzzer's checks assume of preemption.
type reloadingFuzzer struct{ *fuzzer }

func (p reloadingFuzzer) Reconfigure(t *rapid.T) {
	draw := func(label string, of ...int) int { return rapid.SampledFrom(of).Draw(t, label) }
	seconds := func(label string, of ...int) time.Duration { return time.Duration(draw(label, of...)) * time.Second }
	c := p.cfg
	c.Tiers = append(slices.Clone(c.Tiers[:3]), Tier{Name: "extra", Priority: draw("priority", 0, 9)})[:draw("tiers", 3, 4)]
	c.Tiers[0].MinShare = float64(draw("min_share", 0, 3)) / 10
	c.Tiers[0].Protected = seconds("protected", 0, 300)
	c.Tiers[1].Preempts = []string{"low", "mid"}[:draw("preempts", 0, 1, 2)]
	c.Tenants = []Tenant{{Name: "b", Guaranteed: draw("guaranteed", 0, 8, 32)}, {Name: "a", Weight: float64(draw("weight", 1, 5))}}[:draw("tenants", 0, 1, 2)]
	if len(p.e.state.Plans.All) == 0 { // a plan completes even above a lowered cap
		c.Tenants = append(c.Tenants, Tenant{Name: "c", MaxGPUs: draw("max_gpus", 0, 2, 16)})
	}
	c.Models = []Model{
		{Name: "wan", Load: seconds("load", 0, 40), Speed: map[string]float64{"B200": float64(draw("speed", 1, 2))}},
		{Name: "ltx", Load: 20 * time.Second, MinWarm: draw("min_warm", 0, 2)},
	}[:draw("models", 0, 1, 2)]
	c.HalfLife = seconds("half_life", 0, 60, 3600)
	if len(p.e.state.Plans.All) == 0 {
		c.Require = rapid.SampledFrom(append([]string{""}, c.Levels...)).Draw(t, "require")
	}
	c = drawOrganizations(t, c)
	p.cfg = c
	must(t, p.apply(t, Reconfigure{c}))
	p.sameState(t)
	p.twin = restored(t, p.e, c)
}

// After a Reconfigure the invariants hold, and the engine decides like one that was built with the new configuration.
func TestReconfiguredEqualsRebuilt(t *testing.T) {
	soak.Check(t, 10_000, func(t *rapid.T) int {
		p := newFuzzer(t)
		for range 4 {
			p.Node(t)
		}
		for range 8 {
			p.Submit(t)
		}
		t.Repeat(rapid.StateMachineActions(reloadingFuzzer{p}))
		p.sameState(t)
		return p.eventCount
	})
}

// BenchmarkReconfigure takes the slow path: every queued gang gets a new shape.
func BenchmarkReconfigure(b *testing.B) {
	s := newBenchCluster(b, 2000, 0, 1)
	var all Together
	for range 100_000 {
		spec := s.shapes[s.rng.IntN(len(s.shapes))]
		spec.Model = "wan"
		all = append(all, s.submission(spec))
	}
	s.apply(all)
	rules := s.e.Rules()
	for speed := 2.0; b.Loop(); speed++ {
		rules.Models = []Model{{Name: "wan", Speed: map[string]float64{"H100": speed}}}
		s.apply(Reconfigure{rules})
	}
}
