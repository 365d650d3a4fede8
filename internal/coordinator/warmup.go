package coordinator

import (
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/feed"
	"github.com/gangd/gangd/internal/coordinator/gangs"
	"github.com/gangd/gangd/internal/coordinator/lanes"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/retention"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/coordinator/warmups"
	"github.com/gangd/gangd/internal/gang"
)

// warmupAdapter describes gangs and lanes to the warm-up planner.
type warmupAdapter struct {
	cfg       *Config
	step      *step.Step
	engine    *feed.Engine
	lanes     *lanes.Pool
	retention *retention.Archiver

	planner *warmups.Planner
	// pending holds the warm-up gangs that the planner still needs to know about, oldest first.
	pending []*gangs.Gang
}

func (w *warmupAdapter) track(g *gangs.Gang) {
	if g.Spec().Warmup {
		w.pending = append(w.pending, g)
	}
}

func (w *warmupAdapter) handleGangEnd(g *gangs.Gang) {
	if isWarmupExample(g) {
		w.planner.RecordSuccess(g.Spec())
	}
}

// isWarmupExample reports whether the planner may copy a gang's shape for its warm-up gangs.
func isWarmupExample(g *gangs.Gang) bool {
	return g.State() == gang.Succeeded && !g.IsOrdinaryProgram()
}

func (w *warmupAdapter) recordSubmission(in msg.WarmupsSubmitted) {
	if in.Err == nil {
		w.planner.RecordSubmission(in.Model, "")
		return
	}
	isNewProblem := w.planner.RecordSubmission(in.Model, step.Clip(in.Err.Error()))
	if isNewProblem && !errors.Is(in.Err, gang.ErrNotNow) {
		w.step.Log("failed to submit warm-up gangs; will retry", "model", in.Model, "error", in.Err)
	}
}

func warmupGang(g *gangs.Gang) warmups.Gang {
	return warmups.Gang{
		ID: g.ID(), Spec: g.Spec(), State: g.State(), Why: g.Why(), RunnerFailures: runnerFailures(g),
		Accepted: time.UnixMilli(g.Accepted()), Ended: time.UnixMilli(g.Times().Ended),
	}
}

// runnerFailures returns the reasons of the attempts that a gang's runner has failed.
func runnerFailures(g *gangs.Gang) (reasons []string) {
	for _, a := range g.Attempts() {
		// A runner that twice finds its model invalid fails as a template that cannot start.
		if a.Party == gang.PartyGang || a.Failure == string(failure.TemplateBroken) {
			reasons = append(reasons, a.Why)
		}
	}
	return reasons
}

func warmupLane(l *lanes.Lane) warmups.Lane {
	return warmups.Lane{
		ID: l.ID(), Model: l.Model(), Template: l.Template(), Tenant: l.Tenant(), Reuse: l.Reuse(),
		GPUs: len(l.GPUs()), State: l.State(), Loaded: l.Loaded(), Gang: l.Gang(), IdleUntil: l.IdleUntil(),
		Together: l.LoadGroup(),
	}
}

func (w *warmupAdapter) state() warmups.State {
	s := warmups.State{Now: w.step.Now(), Models: w.cfg.Rules.Models, LaneIdle: w.cfg.LaneIdle, Lanes: w.lanesOf, Succeeded: w.exampleSpecs}
	s.LargestNode = w.largestNodeGPUs
	for _, g := range w.pending {
		s.Gangs = append(s.Gangs, warmupGang(g))
	}
	return s
}

func (w *warmupAdapter) largestNodeGPUs() (gpus int) {
	for _, n := range w.engine.Cluster().Nodes() {
		gpus = max(gpus, len(n.GPUs))
	}
	return gpus
}

func (w *warmupAdapter) lanesOf(model string) iter.Seq[warmups.Lane] {
	return func(yield func(warmups.Lane) bool) {
		for _, l := range w.lanes.All() {
			if l.Model() == model && !yield(warmupLane(l)) {
				return
			}
		}
	}
}

func (w *warmupAdapter) exampleSpecs(yield func(*gang.Spec) bool) {
	for _, g := range w.retention.Ended() {
		if isWarmupExample(g) && !yield(g.Spec()) {
			return
		}
	}
}

// closeReason returns why an idle lane should close now, or "".
func (w *warmupAdapter) closeReason(l *lanes.Lane) string {
	return warmups.CloseReason(w.lanes.OutdatedReason(l), !w.step.Now().Before(l.IdleUntil()), w.cfg.LaneIdle, func() bool {
		minWarm := w.engine.Model(l.Model()).MinWarm
		reconnecting := !l.Connected() && w.step.Now().Sub(l.ConnChanged()) < l.ReconnectGrace()
		return minWarm > 0 && !l.ResetsBetweenGangs() && (reconnecting || w.lanes.Reusable(l)) && w.planner.Keeps(warmupLane(l), minWarm, w.engine.Cluster().ModelLanes)
	})
}

// reconcile submits the warm-up gangs that the planner's targets need, and cancels the queued ones that are no longer needed.
func (w *warmupAdapter) reconcile(end func(*gangs.Gang, gang.State, string)) {
	if !w.step.Deciding() || !w.planner.Due(w.step.Now()) {
		return
	}
	w.pending = slices.DeleteFunc(w.pending, func(g *gangs.Gang) bool { return warmupGang(g).Obsolete(w.step.Now()) })
	requests, needed := w.planner.Reconcile(w.state())
	for _, r := range requests {
		w.step.AddAction(msg.SubmitWarmups(r))
	}
	for _, g := range w.pending {
		if g.State() == gang.Queued && !needed[g.ID()] {
			w.step.Reserve()
			end(g, gang.Cancelled, warmups.Withdrawn)
		}
	}
}
