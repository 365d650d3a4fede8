package simulation

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/command/internal/buildinfo"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/replay"
	"github.com/gangd/gangd/internal/sim"
	"github.com/gangd/gangd/internal/sim/chart"
	"github.com/gangd/gangd/internal/sim/report"
)

// simulator runs a scenario under one policy, or under each policy.
type simulator struct {
	*Options
	scenario *config.Scenario
	// estimator returns a new estimator for each simulation.
	estimator func() sim.Estimator
	// observer receives the records of the selected policy, unless it is nil. If reasons is set, they include the
	// reasons why gangs wait.
	observer func(sim.Record) error
	reasons  bool
	now      func() time.Time
	// title is the title of the HTML report.
	title string
	// record is the file to which the scheduler's events and decisions are recorded, or "".
	record string
	// progress, if not nil, receives progress lines during long simulations.
	progress io.Writer
}

// run runs the simulations, and returns a report for each policy.
func (p *simulator) run(ctx context.Context) ([]report.Report, error) {
	var out []report.Report
	var charts *chart.Recorder
	if p.html != "" {
		charts = chart.NewRecorder(p.scenario)
	}
	for _, policy := range report.Policies() {
		if !p.compare && policy.Name != p.policy {
			continue
		}
		recorder := charts
		if policy.Name != p.policy {
			recorder = nil
		}
		r, err := p.runPolicy(ctx, policy, recorder)
		if err != nil {
			return nil, fmt.Errorf("policy %s: %w", policy.Name, err)
		}
		out = append(out, r)
	}
	if charts == nil {
		return out, nil
	}
	return out, p.writeCharts(charts, out)
}

// writeCharts writes the HTML report.
func (p *simulator) writeCharts(charts *chart.Recorder, reports []report.Report) error {
	at := slices.IndexFunc(reports, func(r report.Report) bool { return r.Policy == p.policy })
	var page bytes.Buffer
	err := charts.Write(&page, p.title, reports[at], reports)
	if err == nil {
		err = os.WriteFile(p.html, page.Bytes(), 0o644)
	}
	return err
}

// runPolicy simulates one policy. Unless charts is nil, it collects the data for the HTML report.
func (p *simulator) runPolicy(ctx context.Context, policy report.Policy, charts *chart.Recorder) (report.Report, error) {
	rules := p.scenario.EngineRulesUnder(policy.Rules)
	var observers []func(sim.Record) error
	if p.check {
		observers = append(observers, sim.NewChecker(p.scenario).Check)
	}
	if policy.Name == p.policy && p.observer != nil {
		observers = append(observers, p.observer)
	}
	if p.progress != nil {
		observers = append(observers, traceProgress(p.progress, p.now, policy.Name, len(p.scenario.Gangs)))
	}
	o := sim.Options{Until: p.until, Estimator: p.estimator(), Brief: !p.reasons, Fleet: sim.FleetOptions{Seed: p.failures.Seed}}
	if charts != nil {
		observers = append(observers, charts.Observe)
		o.Capacity = charts.Capacity
	}
	var last *sim.Summary
	engine, closeRecording, err := p.newEngine(rules)
	if err != nil {
		return report.Report{}, err
	}
	start := p.now()
	histories, err := sim.Run(p.scenario, engine, o,
		func(r sim.Record) error {
			if s, is := r.Fact.(*sim.Summary); is {
				last = s
			}
			for _, observe := range observers {
				if err := observe(r); err != nil {
					return err
				}
			}
			return ctx.Err()
		})
	if written := closeRecording(); err == nil {
		err = written
	}
	if err != nil {
		return report.Report{}, err
	}
	return report.New(policy.Name, p.scenario, histories, last, p.now().Sub(start)), nil
}

// newEngine returns a scheduler, which records if -record is set, and a function that finishes the recording.
func (p *simulator) newEngine(rules scheduler.Config) (sim.Engine, func() error, error) {
	e := scheduler.New(rules)
	if p.record == "" {
		return e, func() error { return nil }, nil
	}
	f, err := os.Create(p.record)
	if err != nil {
		return nil, nil, fmt.Errorf("create recording: %w", err)
	}
	out := bufio.NewWriter(f)
	tape, err := replay.NewSyncWriter(out, buildinfo.Version, rules, e.Snapshot())
	if err != nil {
		f.Close()
		return nil, nil, err
	}
	taped := &recordingEngine{Engine: e, tape: tape}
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

// recordingEngine is a scheduler that records its events and decisions.
type recordingEngine struct {
	*scheduler.Engine
	tape *replay.SyncWriter
	err  error // the first error from tape
}

// Apply applies an event to the scheduler, and records it with the decisions.
func (e *recordingEngine) Apply(ev scheduler.Event, now time.Time) ([]scheduler.Decision, error) {
	decisions, refused := e.Engine.Apply(ev, now)
	if err := e.tape.Record(ev, now, decisions, refused); e.err == nil {
		e.err = err
	}
	return decisions, refused
}
