// Package feed batches events for the scheduler's engine, and records each round of decisions.
package feed

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Engine batches the events of a step, so that the scheduler decides once on all of them and the
// recorder sees exactly the same events.
type Engine struct {
	*scheduler.Engine
	step   *step.Step
	record Recorder // nil if nothing is recorded

	pending  scheduler.Together // the events since the last decision
	refusals []error            // the result of each Send since the last decision, including nil results
	deferred []scheduler.Event  // pending events of SendLater
	version  msg.EngineVersion
}

// Recorder receives the events of one round, with the engine's decisions and errors.
type Recorder func(ev scheduler.Event, at time.Time, decisions []scheduler.Decision, refused error)

// New returns the feed of a new engine.
func New(s *step.Step, rules scheduler.Config, record Recorder) *Engine {
	return &Engine{Engine: scheduler.New(rules), step: s, record: record}
}

// Send applies an event to the engine's cluster immediately, and returns an error if the engine refused it. Decisions
// wait for Conclude.
func (f *Engine) Send(ev scheduler.Event) error {
	f.SendDeferred()
	refused := f.Ingest(ev, f.step.Now())
	if all, together := ev.(scheduler.Together); together {
		f.pending = append(f.pending, all...)
	} else {
		f.pending = append(f.pending, ev)
	}
	f.refusals = append(f.refusals, refused)
	return refused
}

// Report is like Send, for an event that the engine is never expected to refuse. A refusal is logged as an internal
// error, with format and args as its context.
func (f *Engine) Report(ev scheduler.Event, format string, args ...any) {
	if err := f.Send(ev); err != nil {
		f.step.ReportInternalError("%s: %w", fmt.Sprintf(format, args...), err)
	}
}

// ReportIfKnown is like Report, but ignores the error if the engine no longer knows the event's subject.
func (f *Engine) ReportIfKnown(ev scheduler.Event, format string, args ...any) {
	if err := f.Send(ev); err != nil && !errors.Is(err, scheduler.ErrUnknown) {
		f.step.ReportInternalError("%s: %w", fmt.Sprintf(format, args...), err)
	}
}

// SendLater defers an event until the next Send or tick. Use it for frequent events that are not urgent, such as
// checkpoints and progress. Together they then cause at most one decision per tick.
func (f *Engine) SendLater(ev scheduler.Event) { f.deferred = append(f.deferred, ev) }

// SendDeferred applies the pending events of SendLater.
func (f *Engine) SendDeferred() {
	deferred := f.deferred
	f.deferred = nil
	for _, ev := range deferred {
		f.ReportIfKnown(ev, "report to scheduler") // the engine does not know a gang whose records were too damaged to restore
	}
}

// HasUndecidedEvents reports whether there are events since the last decision.
func (f *Engine) HasUndecidedEvents() bool { return len(f.refusals) > 0 }

// Conclude runs the engine and records the round.
func (f *Engine) Conclude() []scheduler.Decision {
	decisions := f.Decide()
	if f.record != nil {
		f.record(oneEvent(f.pending), f.step.Now(), decisions, errors.Join(f.refusals...))
	}
	f.version.Decisions++
	if slices.ContainsFunc(f.pending, f.joinedQueue) {
		f.version.Joins++
	}
	f.pending = nil
	f.refusals = nil
	return decisions
}

func (f *Engine) joinedQueue(ev scheduler.Event) bool {
	switch ev := ev.(type) {
	case scheduler.Submit:
		return !ev.Gang.Held && f.IsPending(ev.Gang.ID)
	case scheduler.Hold:
		return !ev.Held && f.IsPending(ev.ID)
	}
	return false
}

func oneEvent(all scheduler.Together) scheduler.Event {
	if len(all) == 1 {
		return all[0]
	}
	return all
}

// AdvanceClock triggers a decision if one of the engine's timers has expired.
func (f *Engine) AdvanceClock() {
	if at, ok := f.Next(); ok && f.step.Deciding() && !f.step.Now().Before(at) {
		f.Report(scheduler.Tick{}, "advance scheduler clock")
	}
}

// ReportEnding reports that an attempt's GPUs will be free soon.
func (f *Engine) ReportEnding(r msg.Run) {
	f.ReportIfKnown(scheduler.Ending{ID: r.Gang, Attempt: r.Attempt}, "report gang stop to scheduler") // the engine no longer knows an attempt once all its GPUs are free
}

// UUIDs returns the GPUs of a placed member, in rank order.
func (f *Engine) UUIDs(m gang.Member) []string {
	out := make([]string, 0, len(m.GPUs))
	n := f.Cluster().Node(m.Node)
	for _, index := range m.GPUs {
		for _, g := range n.GPUs {
			if g.Index == index {
				out = append(out, g.UUID)
			}
		}
	}
	return out
}

// AddPlaceholder adds a node that is known only from restored lanes.
func (f *Engine) AddPlaceholder(id string) {
	spec := cluster.Spec{ID: id, Domains: make([]string, len(f.Rules().Levels)), State: client.NodeUnknown, Why: "not yet reported by Nomad"}
	f.Report(scheduler.NodeSet{Node: spec}, "restore node %s", id)
}

// Tier returns the configuration of a tier, or the zero value.
func (f *Engine) Tier(name string) scheduler.Tier {
	for _, t := range f.Rules().Tiers {
		if t.Name == name {
			return t
		}
	}
	return scheduler.Tier{}
}

// Model returns the configuration of a model, or the zero value.
func (f *Engine) Model(name string) scheduler.Model {
	for _, m := range f.Rules().Models {
		if m.Name == gang.ModelName(name) {
			return m
		}
	}
	return scheduler.Model{}
}

func (f *Engine) Version() msg.EngineVersion { return f.version }
