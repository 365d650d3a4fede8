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
func (o *Options) Declare(f *flag.FlagSet) {
	f.BoolVar(&o.compare, "compare", false, "Simulate every policy and compare the results.")
	policies := report.PolicyNames()
	half := (len(policies) + 1) / 2
	f.StringVar(&o.policy, "policy", report.DefaultPolicy, "Scheduling policy `NAME`: "+strings.Join(policies[:half], ", ")+",\n"+strings.Join(policies[half:], ", ")+". -compare describes each policy.")
	f.StringVar(&o.html, "html", "", "Write a self-contained HTML report to `FILE`, with charts of allocation, demand,\nwait times, shares and lost work.")
	timespan.Var(f, &o.until, "until", sim.Forever, "Stop after this `DURATION` of simulated time, such as 90s or 1.5h. By default, the\nsimulation runs until no events remain.")
	f.Uint64Var(&o.failures.Seed, "seed", 1, "Random seed `N` for the failures injected by -gpu-mtbf, -node-mtbf, -slow-mtbf and\n-spot-mtbf.")
	timespan.Var(f, &o.failures.GPUMean, "gpu-mtbf", 0, "Mean `TIME` between random failures of each GPU.")
	timespan.Var(f, &o.failures.NodeMean, "node-mtbf", 0, "Mean `TIME` between random failures of each node.")
	timespan.Var(f, &o.failures.Repair, "repair", time.Hour, "Recovery `TIME` after a failure or slowdown.")
	timespan.Var(f, &o.failures.SlowMean, "slow-mtbf", 0, "Mean `TIME` between random slowdowns of each node.")
	f.Float64Var(&o.failures.SlowFactor, "slow-factor", 2, "Multiply run times on a slow node by this `FACTOR`.")
	timespan.Var(f, &o.failures.SpotMean, "spot-mtbf", 0, "Mean `TIME` between random interruption notices for each spot node.")
	timespan.Var(f, &o.failures.Notice, "spot-notice", 2*time.Minute, "The `TIME` from a spot interruption notice to termination.")
}

// validate returns an error for the first invalid option.
func (o *Options) validate() error {
	if err := checkNotNegative([]durationFlag{
		{"gpu-mtbf", o.failures.GPUMean}, {"node-mtbf", o.failures.NodeMean}, {"repair", o.failures.Repair},
		{"slow-mtbf", o.failures.SlowMean}, {"spot-mtbf", o.failures.SpotMean}, {"spot-notice", o.failures.Notice},
	}); err != nil {
		return err
	}
	if o.until < 0 {
		return fmt.Errorf("invalid -until %s: must not be negative", o.until)
	}
	if !(o.failures.SlowFactor >= 0.01 && o.failures.SlowFactor <= 1000) {
		return fmt.Errorf("invalid -slow-factor %g: must be between 0.01 and 1000", o.failures.SlowFactor)
	}
	_, err := report.PolicyNamed(o.policy)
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
