package command

import (
	"bufio"
	"bytes"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/replay"
	"github.com/gangd/gangd/internal/sim"
	"github.com/gangd/gangd/internal/sim/chart"
	"github.com/gangd/gangd/internal/sim/report"
	"github.com/gangd/gangd/internal/sim/trace"
	"github.com/gangd/gangd/internal/timespan"
)

// playFlags are what gangd sim and gangd trace have in common.
type playFlags struct {
	compare, check, asJSON bool
	policy, html           string
	until                  time.Duration
	failures               trace.Failures
}

func (p *playFlags) declare(f *flag.FlagSet) {
	f.BoolVar(&p.compare, "compare", false, "Simulate every policy and compare the results.")
	policies := report.PolicyNames()
	half := (len(policies) + 1) / 2
	f.StringVar(&p.policy, "policy", report.Ours, "Scheduling policy `NAME`: "+strings.Join(policies[:half], ", ")+",\n"+strings.Join(policies[half:], ", ")+". -compare describes each policy.")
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

// wrong says what is wrong with the options; nil for nothing.
func (p *playFlags) wrong() error {
	if err := negative([]durationFlag{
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

// negative names the first option that is less than no time; nil for none.
func negative(flags []durationFlag) error {
	for _, f := range flags {
		if f.value < 0 {
			return fmt.Errorf("invalid -%s %s: must not be negative", f.name, f.value)
		}
	}
	return nil
}

// plays is a scenario that is played once or with each policy.
type plays struct {
	*playFlags
	scenario *config.Scenario
	// estimator makes the estimator of a play.
	estimator func() sim.Estimator
	// tell is told of the records of the one policy, or of ours where all are
	// compared; nil where nobody wants to know. Reasons says that it wants to hear
	// why gangs wait.
	tell    func(sim.Record) error
	reasons bool
	now     func() time.Time
	// title is what the pictures are of.
	title string
	// record is the file into which the play of the one policy is recorded.
	record string
	// progress, if not nil, receives progress lines during long simulations.
	progress io.Writer
}

// run plays, and reports on each policy.
func (p *plays) run(ctx context.Context) ([]report.Report, error) {
	var out []report.Report
	var drawn *chart.Recorder
	if p.html != "" {
		drawn = chart.NewRecorder(p.scenario)
	}
	for _, policy := range report.Policies() {
		if !p.compare && policy.Name != p.policy {
			continue
		}
		of := drawn
		if policy.Name != p.policy {
			of = nil
		}
		r, err := p.play(ctx, policy, of)
		if err != nil {
			return nil, fmt.Errorf("policy %s: %w", policy.Name, err)
		}
		out = append(out, r)
	}
	if drawn == nil {
		return out, nil
	}
	return out, p.draw(drawn, out)
}

// draw writes the page.
func (p *plays) draw(of *chart.Recorder, reports []report.Report) error {
	at := slices.IndexFunc(reports, func(r report.Report) bool { return r.Policy == p.policy })
	var page bytes.Buffer
	err := of.Write(&page, p.title, reports[at], reports)
	if err == nil {
		err = os.WriteFile(p.html, page.Bytes(), 0o644)
	}
	return err
}

// play plays with one policy, and has it drawn if that is asked for.
func (p *plays) play(ctx context.Context, policy report.Policy, drawn *chart.Recorder) (report.Report, error) {
	rules := p.scenario.EngineRulesUnder(policy.Rules)
	var hear []func(sim.Record) error
	if p.check {
		hear = append(hear, sim.NewChecker(p.scenario).Take)
	}
	if policy.Name == p.policy && p.tell != nil {
		hear = append(hear, p.tell)
	}
	if p.progress != nil {
		hear = append(hear, traceProgress(p.progress, p.now, policy.Name, len(p.scenario.Gangs)))
	}
	o := sim.Options{Until: p.until, Estimator: p.estimator(), Brief: !p.reasons, Fleet: sim.FleetOptions{Seed: p.failures.Seed}}
	if drawn != nil {
		hear, o.Capacity = append(hear, drawn.Take), drawn.Capacity
	}
	var last *sim.Summary
	engine, recorded, err := p.recorder(rules)
	if err != nil {
		return report.Report{}, err
	}
	began := p.now()
	lives, err := sim.Run(p.scenario, engine, o,
		func(r sim.Record) error {
			if s, is := r.Fact.(*sim.Summary); is {
				last = s
			}
			for _, h := range hear {
				if err := h(r); err != nil {
					return err
				}
			}
			return ctx.Err()
		})
	if written := recorded(); err == nil {
		err = written
	}
	if err != nil {
		return report.Report{}, err
	}
	return report.New(policy.Name, p.scenario, lives, last, p.now().Sub(began)), nil
}

// recorder makes a policy's engine record, where that is asked for.
func (p *plays) recorder(rules scheduler.Config) (sim.Engine, func() error, error) {
	e := scheduler.New(rules)
	if p.record == "" {
		return e, func() error { return nil }, nil
	}
	f, err := os.Create(p.record)
	if err != nil {
		return nil, nil, fmt.Errorf("create recording: %w", err)
	}
	out := bufio.NewWriter(f)
	tape, err := replay.NewTape(out, version, rules, e.Snapshot())
	if err != nil {
		f.Close()
		return nil, nil, err
	}
	taped := &tapedEngine{Engine: e, tape: tape}
	return taped, func() error {
		err := taped.err
		if flushed := out.Flush(); err == nil {
			err = flushed
		}
		if closed := f.Close(); err == nil {
			err = closed
		}
		return err
	}, nil
}

// tapedEngine records what it is told and decides.
type tapedEngine struct {
	*scheduler.Engine
	tape *replay.Tape
	err  error // of the tape, the first
}

// Apply is the engine's.
func (e *tapedEngine) Apply(ev scheduler.Event, now time.Time) ([]scheduler.Decision, error) {
	decisions, refused := e.Engine.Apply(ev, now)
	if err := e.tape.Take(ev, now, decisions, refused); e.err == nil {
		e.err = err
	}
	return decisions, refused
}
