package fleets

import (
	"math"
	"testing"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim"
)

const smallPool = `
pool "p" {
  gpu          = "H100-80GB"
  max          = 4
  hourly_price = 60
}
`

func TestComparison_CountsTheCostOfBooting(t *testing.T) {
	s := must(config.ParseScenario("s.hcl", []byte(smallPool+`
gang "fits" {
  gpus     = 16
  duration = "50m"
}
gang "too-wide" {
  gpus     = 40
  duration = "1m"
}`)))
	c := Comparison{Scenario: s, Until: sim.Forever}
	results := must(c.Run(t.Context()))
	if r := results[0]; r.Name() != "fixed at 2" || math.Abs(r.Cost-100) > 0.01 {
		t.Errorf("%s costs %g, want two nodes for 50 minutes", r.Name(), r.Cost)
	}
	if r := results[2]; math.Abs(r.Cost-120) > 3 || math.Abs(r.Goodput-50.0/60) > 0.02 || r.Rejected != 1 {
		t.Errorf("planned: cost %g, goodput %g, %d rejected; want two nodes for an hour", r.Cost, r.Goodput, r.Rejected)
	}
}

func TestPlannedFleet_PrefetchesModelsOnNewNodes(t *testing.T) {
	s := must(config.ParseScenario("s.hcl", []byte(smallPool+`
weights {
  model "m" { size = "1GiB" }
}
gang "uses-model" {
  gpus     = 8
  duration = "1h"
  model    = "m"
}
gang "other" {
  gpus     = 16
  duration = "15m"
  at       = "20m"
}`)))
	must(sim.Run(s, scheduler.New(s.EngineRules()), sim.Options{Until: sim.Forever}, func(r sim.Record) error {
		if sum, last := r.Fact.(*sim.Summary); last && (len(sum.Downloads) != 1 || sum.Downloads[0].Downloads != 3) {
			t.Errorf("downloads are %+v, want one on each of three nodes", sum.Downloads)
		}
		return nil
	}))
}
