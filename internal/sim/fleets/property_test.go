package fleets

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/fleet/capacity"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim"
	"github.com/gangd/gangd/internal/sim/cloud"
)

var propertySeeds = flag.Uint64("property.seeds", 40, "random scenarios per property test")

// randomScenario has unreliable pools, and gangs without retries. The first pool is
// on-demand and large enough for any gang.
func randomScenario(rng *rand.Rand) string {
	var b strings.Builder
	minCost := 0
	for i := range 1 + rng.IntN(3) {
		minNodes := rng.IntN(4) / 3
		price := 20 + rng.IntN(80)
		minCost += minNodes * price
		fmt.Fprintf(&b, "pool \"p%d\" {\n gpu = %q\n min = %d\n max = %d\n hourly_price = %d\n spot = %t\n fanout = { leaf = 4 }\n",
			i, []string{"H100-80GB", "A100-80GB"}[rng.IntN(2)], minNodes, 4+rng.IntN(10), price, i > 0 && rng.IntN(3) > 0)
		fmt.Fprintf(&b, " boot_time = \"3m\"\n actual_boot_time = \"%dm\"\n reclaim_mtbf = \"1h\"\n reclaim_notice = \"%ds\"\n stockout_mtbf = \"1h\"\n stockout_time = \"%dm\"\n}\n",
			1+rng.IntN(7), 60*rng.IntN(3), rng.IntN(30))
	}
	fmt.Fprintf(&b, "autoscaling {\n max_hourly_cost = %d\n max_spot_share = %.1f\n}\n", minCost+400+rng.IntN(800), rng.Float64())
	for i := range 8 {
		fmt.Fprintf(&b, "gang \"g%d\" {\n gpus = %d\n duration = \"%ds\"\n estimate = \"%ds\"\n at = \"%dm\"\n count = %d\n every = \"%ds\"\n infra_retries = 0\n %s\n %s\n}\n",
			i, 1<<rng.IntN(6), 20+rng.IntN(400), 20+rng.IntN(400), rng.IntN(150), 1+rng.IntN(20), rng.IntN(60),
			[]string{"", `checkpoint { every = "30s" }`}[min(1, rng.IntN(4))], []string{"", `topology { require = "leaf" }`}[rng.IntN(2)])
	}
	return b.String()
}

// failoverScaler simulates leader failovers: at random, it replaces its planner with one that has only the stored state.
type failoverScaler struct {
	cfg     capacity.Config
	rng     *rand.Rand
	planner *capacity.Planner
	stored  []byte
}

func (f *failoverScaler) Plan(in capacity.Input) capacity.Plan {
	if f.planner == nil || f.rng.IntN(200) == 0 {
		var s capacity.State
		if err := json.Unmarshal(f.stored, &s); err != nil {
			panic(err)
		}
		f.planner = capacity.New(f.cfg, s)
	}
	plan := f.planner.Plan(in)
	if plan.Changed {
		f.stored = must(json.Marshal(f.planner.State()))
	}
	return plan
}

// runChecked simulates a seed's scenario, and checks that every gang succeeds and that pool sizes and cost stay
// within their limits. It checks the provider's desired counts, which include machines that are not launched yet.
func runChecked(t *testing.T, seed uint64) []sim.Life {
	rng := rand.New(rand.NewPCG(seed, 2))
	s := must(config.ParseScenario("random.hcl", []byte(randomScenario(rng))))
	o := sim.FleetOptions{Seed: seed, Scaler: &failoverScaler{cfg: s.Capacity.Config, rng: rng, stored: []byte("{}")}}
	var last capacity.Plan
	o.Observe = func(at time.Duration, plan capacity.Plan, groups []*cloud.Group) {
		cost := 0.0
		for i, g := range groups {
			wanted := plan.Pools[i].Wanted
			if min(wanted, g.Desired()) < g.Pool.Min || max(wanted, g.Desired()) > g.Pool.Max {
				t.Fatalf("at %s the provider's desired count %d or the plan is outside the limits of pool %+v; plan: %+v", at, g.Desired(), g.Pool, plan.Pools[i])
			}
			cost += float64(max(wanted, g.Desired())) * g.Pool.Price
		}
		last = plan
		if cost > s.Capacity.MaxHourlyCost {
			t.Fatalf("at %s the desired nodes cost %g per hour, want at most %g; plan: %+v", at, cost, s.Capacity.MaxHourlyCost, plan.Pools)
		}
	}
	lives := must(sim.Run(s, scheduler.New(s.EngineRules()), sim.Options{Until: 16 * time.Hour, Brief: true, Fleet: o}, func(sim.Record) error { return nil }))
	for _, l := range lives {
		if l.Outcome != sim.Succeeded {
			t.Fatalf("gang %s (%d GPUs, %+v) has outcome %q, want success; last plan: %+v", l.Gang.ID, l.Gang.Spec.GPUs, l.Gang.Spec.Topology, l.Outcome, last.Pools)
		}
	}
	return lives
}

func TestPlannedFleet_KeepsLimitsAndFinishesEveryGang(t *testing.T) {
	for seed := range *propertySeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			if lives := runChecked(t, seed); seed%10 == 0 && !reflect.DeepEqual(lives, runChecked(t, seed)) {
				t.Error("two runs with the same seed gave different results")
			}
		})
	}
}
