package simulation

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"

	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/sim/chart"
	"github.com/gangd/gangd/internal/sim/fleets"
	"github.com/gangd/gangd/internal/sim/report"
	"github.com/gangd/gangd/internal/timespan"
)

// fleetFlags holds the options that apply to a cluster file with pools.
type fleetFlags struct {
	plannedOnly bool
	exclude     []fleets.Period
}

func (o *fleetFlags) declare(f *flag.FlagSet) {
	f.BoolVar(&o.plannedOnly, "planned-only", false, "With pools, skip the search for fixed and threshold-based fleets.")
	f.Func("exclude", "With pools, do not count jobs submitted in a `PERIOD`, such as 7h-7h15m, towards\nthe wait targets. May be repeated.", func(text string) error {
		first, last, _ := strings.Cut(text, "-")
		from, fromErr := timespan.Parse(first)
		to, toErr := timespan.Parse(last)
		if fromErr != nil || toErr != nil || to <= from {
			return errors.New("expected a start and a later end, such as 7h-7h15m")
		}
		o.exclude = append(o.exclude, fleets.Period{From: from, To: to})
		return nil
	})
}

// checkPools returns an error for options that require a cluster file with pools, or one without, if the file is of
// the other kind.
func (cmd *TraceCommand) checkPools(hasPools bool) error {
	switch {
	case !hasPools && (cmd.fleets.plannedOnly || len(cmd.fleets.exclude) > 0):
		return errors.New("-planned-only and -exclude require pool blocks in the cluster file")
	case hasPools && (cmd.compare || cmd.check || cmd.export != ""):
		return errors.New("-compare, -check and -export require a cluster file without pool blocks")
	case hasPools && cmd.failures.GPUMean+cmd.failures.NodeMean+cmd.failures.SlowMean+cmd.failures.SpotMean > 0:
		return errors.New("the -*-mtbf flags do not apply to pools: set reclaim_mtbf or stockout_mtbf in a pool block")
	}
	return nil
}

func compareFleets(ctx context.Context, t *terminal.Terminal, s *simulator, o *fleetFlags) int {
	results, err := simulateFleets(ctx, t, s, o)
	if err == nil && s.html != "" {
		var page bytes.Buffer
		err = chart.WriteFleets(&page, s.title, results)
		if err == nil {
			err = os.WriteFile(s.html, page.Bytes(), 0o644)
		}
	}
	if err != nil {
		return cmdline.Fail(ctx, t, err)
	}
	if s.asJSON {
		return t.PrintJSON(results)
	}
	showFleets(t, results)
	return exit.OK
}

func simulateFleets(ctx context.Context, t *terminal.Terminal, s *simulator, o *fleetFlags) ([]*fleets.Result, error) {
	policy, err := report.PolicyNamed(s.policy)
	if err != nil {
		return nil, err
	}
	c := fleets.Comparison{Scenario: s.scenario, Policy: policy.Rules, Until: s.until, Seed: s.failures.Seed, Exclude: o.exclude, Estimator: s.newEstimator}
	if o.plannedOnly {
		r, err := c.Planned(ctx)
		return []*fleets.Result{r}, err
	}
	start := t.Now()
	c.Progress = func(r *fleets.Result) {
		if t.Now().Sub(start) >= traceProgressInterval {
			fmt.Fprintf(t.Err, "Simulated fleet: %s, cost %.2f.\n", fleetName(r), r.Cost)
		}
	}
	return c.Run(ctx)
}

func fleetName(r *fleets.Result) string {
	if !r.SameService {
		return r.Name() + " (worse service)"
	}
	return r.Name()
}

func showFleets(t *terminal.Terminal, results []*fleets.Result) {
	totals := [][]string{{"Fleet", "Cost", "Goodput", "Booting", "Loading", "Redone", "Peak nodes", "Unfinished", "Failed", "Rejected"}}
	tiers := [][]string{{"Fleet", "Tier", "Gangs", "Target", "Met", "p50", "p95"}}
	pools := [][]string{{"Fleet", "Pool", "Node hours", "Cost"}}
	for _, r := range results {
		totals = append(totals, []string{
			fleetName(r), twoDecimals(r.Cost), display.Percent(r.Goodput), display.Percent(r.Booting), display.Percent(r.Loading), display.Percent(r.Redone),
			fmt.Sprint(r.PeakNodes), display.NonZero(r.Unfinished), display.NonZero(r.Failed), display.NonZero(r.Rejected),
		})
		for _, s := range r.Tiers {
			tiers = append(tiers, []string{r.Fleet, s.Tier, fmt.Sprint(s.Gangs), secondsText(s.Target), display.Percent(s.Met), secondsText(s.P50), secondsText(s.P95)})
		}
		for _, p := range r.Pools {
			pools = append(pools, []string{r.Fleet, p.Name, twoDecimals(p.NodeHours), twoDecimals(p.Cost)})
		}
	}
	fmt.Fprintln(t.Out, display.Table(totals))
	t.Section("Time to first step", display.Table(tiers))
	t.Section("By pool", display.Table(pools))
	fmt.Fprint(t.Out, "\nGoodput, Booting, Loading: shares of all GPU time, boots included. Redone: share of the work.\n"+
		"Target: the tier's target_wait or, without one, the planned fleet's p95.\n")
	if len(results) > 1 {
		fmt.Fprint(t.Out, "Fixed, threshold: the fewest nodes, and the highest target utilization, at which 95 % of\n"+
			"each tier's gangs meet the target, or as many as in the planned fleet.\n")
	}
}
