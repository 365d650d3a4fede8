// Package warmups decides which lanes to open in advance for min_warm and rollouts, and when an idle
// lane closes. The coordinator and the simulator both apply its rules.
package warmups

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

const (
	// Interval is how often lanes are counted, and how often lanes are opened for rollouts.
	Interval = time.Second
	// MinWarmInterval is how often lanes are opened for min_warm. It is longer than Interval, so that min_warm does
	// not compete with other models for every free GPU.
	MinWarmInterval = 10 * time.Second
	// Backoff is the delay after a warm-up gang has failed or a user has cancelled it.
	Backoff = time.Minute
	// Withdrawn is the stop reason of the warm-up gangs that gangd cancels itself.
	Withdrawn = "cancelled because its lane is no longer needed"
	// maxPending limits a target's queued gangs and opening lanes, so that the missing gangs fit in one submission.
	maxPending = gang.MaxBatch / 2
)

// Planner keeps as many lanes open as min_warm and rollouts need. It persists nothing: a new leader has the
// configuration, the registry's declaration, and the records of lanes and gangs.
type Planner struct {
	declared *catalog.Declaration // nil until the first Declare
	// histories holds the history of each model that has min_warm or is being rolled out, keyed by model name.
	histories   map[string]*modelHistory
	submissions map[string]submission   // keyed by Spec.Model
	minimum     map[string]minimumLanes // keyed by model name
	due         time.Time
}

// submission is the latest Request of a target.
type submission struct {
	inFlight bool
	next     time.Time
	refusal  string
}

// State describes the cluster for the duration of one call.
type State struct {
	Now      time.Time
	Models   []scheduler.Model
	LaneIdle time.Duration
	// LargestNode returns the most GPUs that a node has. It may be nil if all rollouts set gpus_per_node.
	LargestNode func() int
	// Lanes lists the lanes of a Spec.Model, in a stable order.
	Lanes func(model string) iter.Seq[Lane]
	// Gangs are the warm-up gangs, oldest first.
	Gangs []Gang
	// Succeeded lists past successful gangs, oldest first. It is read when a model's history begins.
	Succeeded iter.Seq[*gang.Spec]
}

// Request asks for Count warm-up gangs. The caller reports the outcome with Planner.RecordSubmission.
type Request struct {
	Spec  gang.Spec
	Count int
}

// New returns a planner that is not due before the first Declare.
func New() *Planner {
	return &Planner{histories: map[string]*modelHistory{}, submissions: map[string]submission{}, minimum: map[string]minimumLanes{}}
}

// Declare replaces the registry's state.
func (p *Planner) Declare(d catalog.Declaration) {
	for name, h := range p.histories {
		h.promote(mainVersion(p.declared, name), mainVersion(&d, name))
	}
	p.declared = &d
	p.due = time.Time{}
}

// RecordSubmission records the outcome of the Request for a Spec.Model, and reports whether it was refused for a new
// reason.
func (p *Planner) RecordSubmission(model, refusal string) bool {
	s, known := p.submissions[model]
	if known {
		p.submissions[model] = submission{next: s.next, refusal: refusal}
	}
	return known && refusal != "" && refusal != s.refusal
}

// Due reports whether it is time for Reconcile.
func (p *Planner) Due(now time.Time) bool { return p.declared != nil && !now.Before(p.due) }

// Reconcile returns requests for the warm-up gangs that the targets lack. It also returns the queued warm-up gangs
// that are still needed. The caller cancels the other queued warm-up gangs with the reason Withdrawn.
func (p *Planner) Reconcile(s State) (requests []Request, needed map[gang.ID]bool) {
	p.due = s.Now.Add(Interval)
	targets := p.targets(s)
	needed = make(map[gang.ID]bool)
	maps.DeleteFunc(p.submissions, func(model string, last submission) bool {
		return !last.inFlight && !slices.ContainsFunc(targets, func(t target) bool { return t.spec.Model == model })
	})
	clear(p.minimum)
	for _, t := range targets {
		existing := s.supplyOf(t)
		missing := max(0, t.lanes-existing.loaded(t)-existing.opening) / t.spec.LanesPerLoad()
		for _, id := range existing.queued[:min(missing, len(existing.queued))] {
			needed[id] = true
		}
		if !t.rollout {
			p.minimum[gang.ModelName(t.spec.Model)] = minimumLanes{t, mostRecentlyUsed(existing.ready, t.lanes)}
		}
		count := min(missing, maxPending-existing.opening) - len(existing.queued)
		last := p.submissions[t.spec.Model]
		if existing.failure != "" || count <= 0 || last.inFlight || s.Now.Before(last.next) {
			continue
		}
		last.inFlight = true
		if !t.rollout {
			last.next = s.Now.Add(MinWarmInterval)
		}
		p.submissions[t.spec.Model] = last
		requests = append(requests, Request{t.spec.WarmupSpec(), count})
	}
	return requests, needed
}

// Warmth counts the lanes in the rollout of a model, given as NAME@VERSION. It returns zero unless that version has
// been declared.
func (p *Planner) Warmth(s State, model string) catalog.Warmth {
	for _, declared := range cmp.Or(p.declared, new(catalog.Declaration)).Warming {
		if declared.Spec.Model == model {
			t, hasRunner := p.historyOf(gang.ModelName(model), s).rolloutTarget(declared, s)
			if !hasRunner {
				return catalog.Warmth{NoRunner: true}
			}
			existing := s.supplyOf(t)
			ready := existing.loaded(t) / t.spec.LanesPerLoad()
			loadingOrReady := (existing.loaded(t) + existing.opening) / t.spec.LanesPerLoad()
			return catalog.Warmth{
				Ready:   ready,
				Pending: loadingOrReady - ready + len(existing.queued),
				Failure: cmp.Or(existing.failure, p.submissions[model].refusal),
				Broken:  existing.broken,
			}
		}
	}
	return catalog.Warmth{}
}

// Gang is a warm-up gang.
type Gang struct {
	ID    gang.ID
	Spec  *gang.Spec
	State gang.State
	Why   string
	// RunnerFailures are the reasons of the attempts whose runner failed to load, oldest first.
	RunnerFailures  []string
	Accepted, Ended time.Time
}

// Obsolete reports whether the gang no longer affects any decision.
func (g Gang) Obsolete(now time.Time) bool {
	return g.State.Terminal() && !g.backsOff(now) && !g.passedCheck(now)
}

// passedCheck reports whether the gang is a load check that has succeeded recently. Its lanes may have closed since.
func (g Gang) passedCheck(now time.Time) bool {
	return g.Spec.LoadCheck && g.State == gang.Succeeded && now.Sub(g.Ended) < Backoff
}

// loadFailure returns why the runner could not load the model, or "" if the gang has not failed for that reason. It
// takes two attempts to show that. A load check waits for another node after the first, so one faulty node is not enough.
func (g Gang) loadFailure() string {
	if g.State != gang.Failed || len(g.RunnerFailures) < 2 {
		return ""
	}
	return "gang " + string(g.ID) + ": " + g.RunnerFailures[0]
}

func (g Gang) backsOff(now time.Time) bool {
	unsuccessful := g.State == gang.Failed || g.State == gang.Cancelled && g.Why != Withdrawn
	return unsuccessful && now.Sub(g.Ended) < Backoff
}

// supply holds the lanes and queued gangs that a target already has.
type supply struct {
	ready   []laneUse
	opening int
	queued  []gang.ID // oldest first
	// failure is the reason why no warm-up gang may be submitted, or "".
	failure string
	// broken is the reason why the model failed to load, or "".
	broken string
	// checked is set if the target is a load check that has passed.
	checked bool
}

// loaded returns the number of lanes that count as loaded for the target.
func (s supply) loaded(t target) int {
	if s.checked {
		return t.lanes
	}
	return len(s.ready)
}

func (s State) supplyOf(t target) (existing supply) {
	for l := range s.Lanes(t.spec.Model) {
		switch {
		case !t.servedBy(l):
		case l.Loaded:
			existing.ready = append(existing.ready, laneUse{l.ID, l.Gang, l.IdleUntil, cmp.Or(l.Together.First, l.ID)})
		case l.State == gang.LaneOpening || l.State == gang.LaneIdle: // an idle lane that is not loaded is switching models
			existing.opening++
		}
	}
	for _, g := range s.Gangs {
		switch {
		case !t.ownsGang(g.Spec), g.State.Terminal() && g.Accepted.Before(t.since):
		case g.passedCheck(s.Now):
			existing.checked = t.spec.LoadCheck
		case g.State == gang.Queued:
			existing.queued = append(existing.queued, g.ID)
		case g.backsOff(s.Now):
			existing.failure = "gang " + string(g.ID) + ": " + g.Why
			existing.broken = cmp.Or(existing.broken, g.loadFailure())
		case t.spec.LoadCheck && !g.State.Terminal(): // its lanes may be private, and so not count
			existing.opening = t.lanes
		case g.State == gang.Recovering || g.State == gang.Preempting || g.State == gang.Stopping:
			existing.opening++ // its lane is closing, and the gang will be retried or cause a backoff
		}
	}
	if !t.spec.LoadCheck && (s.LaneIdle == 0 || !t.spec.SharesLanes()) {
		existing.failure = `opening lanes in advance requires a nonzero lane_idle, reuse = "any" and no overrides`
	}
	return existing
}
