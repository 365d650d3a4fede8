package simulation

import (
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/sim"
	"github.com/gangd/gangd/internal/sim/report"
	"github.com/gangd/gangd/internal/sim/trace"
	"github.com/gangd/gangd/internal/timespan"
)

// Options holds the options that "gangd sim" and "gangd trace" share.
type Options struct {
	compare, check, asJSON bool
	policy, html           string
	until                  time.Duration
	failures               trace.Failures
}

// Declare declares the shared options.
func (p *Options) Declare(f *flag.FlagSet) {
	f.BoolVar(&p.compare, "compare", false, "Simulate every policy and compare the results.")
	policies := report.PolicyNames()
	half := (len(policies) + 1) / 2
	f.StringVar(&p.policy, "policy", report.DefaultPolicy, "Scheduling policy `NAME`: "+strings.Join(policies[:half], ", ")+",\n"+strings.Join(policies[half:], ", ")+". -compare describes each policy.")
	f.StringVar(&p.html, "html", "", "Write a self-contained HTML report to `FILE`, with charts of allocation, demand,\nwait times, shares and lost work.")
	timespan.Var(f, &p.until, "until", sim.Forever, "Stop after this `DURATION` of simulated time, such as 90s or 1.5h. By default, the\nsimulation runs until no events remain.")
	f.Uint64Var(&p.failures.Seed, "seed", 1, "Random seed `N` for the failures injected by -gpu-mtbf, -node-mtbf, -slow-mtbf and\n-spot-mtbf.")
	timespan.Var(f, &p.failures.GPUMean, "gpu-mtbf", 0, "Mean `TIME` between random failures of each GPU.")
	timespan.Var(f, &p.failures.NodeMean, "node-mtbf", 0, "Mean `TIME` between random failures of each node.")
	timespan.Var(f, &p.failures.Repair, "repair", time.Hour, "Recovery `TIME` after a failure or slowdown.")
	timespan.Var(f, &p.failures.SlowMean, "slow-mtbf", 0, "Mean `TIME` between random slowdowns of each node.")
	f.Float64Var(&p.failures.SlowFactor, "slow-factor", 2, "Multiply run times on a slow node by this `FACTOR`.")
	timespan.Var(f, &p.failures.SpotMean, "spot-mtbf", 0, "Mean `TIME` between random interruption notices for each spot node.")
	timespan.Var(f, &p.failures.Notice, "spot-notice", 2*time.Minute, "The `TIME` from a spot interruption notice to termination.")
}

// validate returns an error for the first invalid option.
func (p *Options) validate() error {
	if err := checkNotNegative([]durationFlag{
		{"gpu-mtbf", p.failures.GPUMean}, {"node-mtbf", p.failures.NodeMean}, {"repair", p.failures.Repair},
		{"slow-mtbf", p.failures.SlowMean}, {"spot-mtbf", p.failures.SpotMean}, {"spot-notice", p.failures.Notice},
	}); err != nil {
		return err
	}
	if p.until < 0 {
		return fmt.Errorf("invalid -until %s: must not be negative", p.until)
	}
	if !(p.failures.SlowFactor >= 0.01 && p.failures.SlowFactor <= 1000) {
		return fmt.Errorf("invalid -slow-factor %g: must be between 0.01 and 1000", p.failures.SlowFactor)
	}
	_, err := report.PolicyNamed(p.policy)
	return err
}

// durationFlag is an option with its value.
type durationFlag struct {
	name  string
	value time.Duration
}

// checkNotNegative returns an error for the first option with a negative duration.
func checkNotNegative(flags []durationFlag) error {
	for _, f := range flags {
		if f.value < 0 {
			return fmt.Errorf("invalid -%s %s: must not be negative", f.name, f.value)
		}
	}
	return nil
}
