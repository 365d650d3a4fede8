// Package fleets compares the cost of three ways to size a fleet: the capacity planner, a fixed size, and a
// utilization threshold. The last two are tuned to give the same service as the planner, which means that gangs start
// as promptly.
package fleets

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim"
)

const (
	// ServiceLevel is the share of a tier's gangs that should start within its target.
	ServiceLevel = 0.95
	// The search tries utilization thresholds from 98 % down to 10 %, in thresholdSteps steps of thresholdStep percent.
	thresholdStep, thresholdSteps = 2, 45
)

// Period is a span of simulated time.
type Period struct{ From, To time.Duration }

// Comparison compares fleets for one workload on capacity pools. All fleets see the same stock-outs and reclaims.
type Comparison struct {
	Scenario *config.Scenario
	Policy   scheduler.Policy
	// Until ends each simulation early, unless it is sim.Forever.
	Until time.Duration
	Seed  uint64
	// Exclude lists periods to leave out of the service statistics. A gang is left out if it arrives in one of them.
	Exclude []Period
	// Estimator returns a new estimator. It may be nil.
	Estimator func() sim.Estimator
	// Progress, if not nil, receives the result of each simulation.
	Progress func(*Result)
}

// Planned simulates the capacity planner, starting from the pools' minimums.
func (c *Comparison) Planned(ctx context.Context) (*Result, error) {
	return c.simulate(ctx, &Result{Fleet: "planned", SameService: true}, sim.FleetOptions{}, nil)
}

// Run returns three results: the smallest fixed fleet that matches the planned fleet's service, the threshold fleet
// with the highest threshold that does so, and the planned fleet.
func (c *Comparison) Run(ctx context.Context) ([]*Result, error) {
	planned, err := c.Planned(ctx)
	if err != nil {
		return nil, err
	}
	smallest, err := c.smallestFixed(ctx, planned)
	if err != nil {
		return nil, err
	}
	best, err := c.bestThreshold(ctx, planned)
	if err != nil {
		return nil, err
	}
	return []*Result{smallest, best, planned}, nil
}

func (c *Comparison) smallestFixed(ctx context.Context, planned *Result) (*Result, error) {
	pools := c.Scenario.Capacity.Pools
	step := pools[0].GPUs
	maxGPUs := 0
	for _, p := range pools {
		step = min(step, p.GPUs)
		maxGPUs += p.Max * p.GPUs
	}
	return bisect(0, (maxGPUs+step-1)/step, func(i int) (*Result, error) {
		counts := nodeCounts(pools, i*step)
		return c.simulate(ctx, &Result{Fleet: "fixed"}, sim.FleetOptions{Scaler: fixedScaler{pools, counts}, Initial: counts}, planned)
	})
}

// bestThreshold finds the highest threshold that matches the planned fleet's service. It starts each fleet at the
// size that the first hour needs, because a threshold fleet grows slowly from zero.
func (c *Comparison) bestThreshold(ctx context.Context, planned *Result) (*Result, error) {
	load := 0.0
	for _, g := range c.Scenario.Gangs {
		load += float64(g.Spec.GPUs) * max(0, min(g.Duration, time.Hour-g.At)).Hours()
	}
	return bisect(1, thresholdSteps, func(i int) (*Result, error) {
		t := &thresholdScaler{pools: c.Scenario.Capacity.Pools, target: float64(100-i*thresholdStep) / 100, fixedGPUs: c.fixedGPUs()}
		t.initialGPUs = int(load / t.target)
		o := sim.FleetOptions{Scaler: t, Initial: nodeCounts(t.pools, t.initialGPUs-t.fixedGPUs)}
		return c.simulate(ctx, &Result{Fleet: "threshold", Threshold: t.target}, o, planned)
	})
}

// bisect runs a binary search from low to high, and returns the first result that has SameService set. If there is
// none, it returns the result for high.
func bisect(low, high int, try func(int) (*Result, error)) (best *Result, err error) {
	for low <= high {
		middle := (low + high) / 2
		r, err := try(middle)
		if err != nil {
			return nil, err
		}
		if r.SameService || best == nil || !best.SameService {
			best = r
		}
		if r.SameService {
			high = middle - 1
		} else {
			low = middle + 1
		}
	}
	return best, nil
}

func (c *Comparison) fixedGPUs() (gpus int) {
	for _, n := range c.Scenario.Nodes {
		gpus += len(n.GPUs)
	}
	return gpus
}

func (c *Comparison) isExcluded(at time.Duration) bool {
	return slices.ContainsFunc(c.Exclude, func(p Period) bool { return p.From <= at && at < p.To })
}

// simulate runs the scenario on a fleet, and fills in and returns r. It compares the service with that of planned,
// unless planned is nil.
func (c *Comparison) simulate(ctx context.Context, r *Result, fleet sim.FleetOptions, planned *Result) (*Result, error) {
	rules := c.Scenario.EngineRulesUnder(c.Policy)
	m := newMeter(c.Scenario.Capacity.Pools, c.fixedGPUs())
	fleet.Seed = c.Seed
	fleet.Observe = m.observe
	o := sim.Options{Until: c.Until, Brief: true, Fleet: fleet}
	if c.Estimator != nil {
		o.Estimator = c.Estimator()
	}
	lives, err := sim.Run(c.Scenario, scheduler.New(rules), o, func(record sim.Record) error {
		if s, last := record.Fact.(*sim.Summary); last {
			m.fillResult(r, s)
		}
		return ctx.Err()
	})
	if err != nil {
		return nil, fmt.Errorf("%s fleet: %w", r.Fleet, err)
	}
	c.evaluate(r, lives, planned)
	if c.Progress != nil {
		c.Progress(r)
	}
	return r, nil
}
