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
	// newEstimator returns a new estimator for each simulation.
	newEstimator func() sim.Estimator
	// observer receives the records of the selected policy, unless it is nil. If withReasons is set, the records
	// include the reasons why gangs wait.
	observer    func(sim.Record) error
	withReasons bool
	now         func() time.Time
	// title is the title of the HTML report.
	title string
	// recordPath is the file to which the scheduler's events and decisions are recorded, or "".
	recordPath string
	// progress, if not nil, receives progress lines during long simulations.
	progress io.Writer
}

// run runs the simulations, and returns a report for each policy.
func (s *simulator) run(ctx context.Context) ([]report.Report, error) {
	var out []report.Report
	var charts *chart.Recorder
	if s.html != "" {
		charts = chart.NewRecorder(s.scenario)
	}
	for _, policy := range report.Policies() {
		if !s.compare && policy.Name != s.policy {
			continue
		}
		recorder := charts
		if policy.Name != s.policy {
			recorder = nil
		}
		r, err := s.runPolicy(ctx, policy, recorder)
		if err != nil {
			return nil, fmt.Errorf("policy %s: %w", policy.Name, err)
		}
		out = append(out, r)
	}
	if charts == nil {
		return out, nil
	}
	return out, s.writeCharts(charts, out)
}

// writeCharts writes the HTML report.
func (s *simulator) writeCharts(charts *chart.Recorder, reports []report.Report) error {
	at := slices.IndexFunc(reports, func(r report.Report) bool { return r.Policy == s.policy })
	var page bytes.Buffer
	err := charts.Write(&page, s.title, reports[at], reports)
	if err == nil {
		err = os.WriteFile(s.html, page.Bytes(), 0o644)
	}
	return err
}

// runPolicy simulates one policy. Unless charts is nil, it collects the data for the HTML report.
func (s *simulator) runPolicy(ctx context.Context, policy report.Policy, charts *chart.Recorder) (report.Report, error) {
	start := s.now()
	lives, summary, err := s.simulate(ctx, policy, "Policy "+policy.Name, charts)
	if err != nil {
		return report.Report{}, err
	}
	return report.New(policy.Name, s.scenario, lives, summary, s.now().Sub(start)), nil
}

// simulate runs the scenario once. label begins each progress line.
func (s *simulator) simulate(ctx context.Context, policy report.Policy, label string, charts *chart.Recorder) ([]sim.Life, *sim.Summary, error) {
	rules := s.scenario.EngineRulesUnder(policy.Rules)
	var observers []func(sim.Record) error
	if s.check {
		observers = append(observers, sim.NewChecker(s.scenario).Check)
	}
	if policy.Name == s.policy && s.observer != nil {
		observers = append(observers, s.observer)
	}
	if s.progress != nil {
		observers = append(observers, traceProgress(s.progress, s.now, label, len(s.scenario.Gangs)))
	}
	o := sim.Options{Until: s.until, Estimator: s.newEstimator(), Brief: !s.withReasons, Fleet: sim.FleetOptions{Seed: s.failures.Seed}}
	if charts != nil {
		observers = append(observers, charts.Observe)
		o.Capacity = charts.Capacity
	}
	var summary *sim.Summary
	engine, closeRecording, err := s.newEngine(rules)
	if err != nil {
		return nil, nil, err
	}
	lives, err := sim.Run(s.scenario, engine, o,
		func(r sim.Record) error {
			if final, isSummary := r.Fact.(*sim.Summary); isSummary {
				summary = final
			}
			for _, observe := range observers {
				if err := observe(r); err != nil {
					return err
				}
			}
			return ctx.Err()
		})
	if writeErr := closeRecording(); err == nil {
		err = writeErr
	}
	return lives, summary, err
}

// newEngine returns a scheduler, which records if -record is set, and a function that finishes the recording.
func (s *simulator) newEngine(rules scheduler.Config) (sim.Engine, func() error, error) {
	e := scheduler.New(rules)
	if s.recordPath == "" {
		return e, func() error { return nil }, nil
	}
	f, err := os.Create(s.recordPath)
	if err != nil {
		return nil, nil, fmt.Errorf("create recording: %w", err)
	}
	out := bufio.NewWriter(f)
	writer, err := replay.NewSyncWriter(out, buildinfo.Version, rules, e.Snapshot())
	if err != nil {
		f.Close()
		return nil, nil, err
	}
	recording := &recordingEngine{Engine: e, writer: writer}
	return recording, func() error {
		err := recording.err
		if flushErr := out.Flush(); err == nil {
			err = flushErr
		}
		if closeErr := f.Close(); err == nil {
			err = closeErr
		}
		return err
	}, nil
}

// recordingEngine is a scheduler that records its events and decisions.
type recordingEngine struct {
	*scheduler.Engine
	writer *replay.SyncWriter
	err    error // the first error from writer
}

// Apply applies an event to the scheduler, and records it with the decisions.
func (e *recordingEngine) Apply(ev scheduler.Event, now time.Time) ([]scheduler.Decision, error) {
	decisions, refused := e.Engine.Apply(ev, now)
	if err := e.writer.Record(ev, now, decisions, refused); e.err == nil {
		e.err = err
	}
	return decisions, refused
}
