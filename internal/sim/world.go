package sim

import (
	"errors"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// epoch is the engine's time at the start of a simulation.
var epoch = time.Unix(0, 0).UTC()

// world holds the true state of the simulated cluster and its gangs. The engine learns of it only through events.
type world struct {
	scenario *config.Scenario
	engine   Engine
	options  Options
	sink     func(Record) error
	// err is the first error, from the sink or from setting up the simulation.
	err error

	now     time.Duration
	timers  timerQueue
	nodes   map[string]*node
	jobs    map[gang.ID]*job
	jobList []*job // in scenario order
	models  map[string]scheduler.Model

	downloads *downloads
	fleet     *fleet
	lanes     *laneSet
	warmups   *minWarm
	// uploading holds the jobs whose checkpoints are being uploaded.
	uploading map[*job]bool

	// events holds the events of the current instant that the engine has not received yet. submitted lists the jobs
	// that arrive with them.
	events    []scheduler.Event
	submitted []*job

	// unfinished counts the jobs that have not ended, including those that have not arrived. waiting and running
	// count subsets of them.
	unfinished, waiting, running int
	account                      account
	// rounds counts the calls of the engine, instantRounds counts those at the current instant, and idleRounds counts
	// the consecutive ones without any effect.
	rounds, instantRounds, idleRounds int
	// stalled is set if the simulation ended with gangs that can never finish.
	stalled bool
}

func newWorld(s *config.Scenario, e Engine, o Options, emit func(Record) error) *world {
	w := &world{
		scenario: s, engine: e, options: o, sink: emit,
		nodes: make(map[string]*node, len(s.Nodes)), jobs: make(map[gang.ID]*job, len(s.Gangs)),
		models: make(map[string]scheduler.Model), unfinished: len(s.Gangs), uploading: make(map[*job]bool),
	}
	for _, m := range s.Rules.Models {
		w.models[m.Name] = m
	}
	w.downloads = newDownloads(w)
	w.lanes = newLaneSet(w)
	w.warmups = newMinWarm(w)
	for _, spec := range s.Nodes {
		n := &node{spec: spec, slowdown: 1}
		w.nodes[spec.ID] = n
		w.nodeChanged(n)
		w.lanes.preload(n)
	}
	for _, set := range s.Sets {
		w.queueEvents(scheduler.DefineSet(set))
	}
	w.fleet = newFleet(w)
	for i := range s.Gangs {
		j := &job{ScenarioGang: s.Gangs[i], progress: s.Gangs[i].Done}
		w.jobs[j.ID] = j
		w.jobList = append(w.jobList, j)
		w.timers.schedule(j.At, j.Line, func() { w.arrive(j) })
	}
	for _, e := range s.Events {
		w.timers.schedule(e.At, e.Line, func() { w.applyEvent(e) })
	}
	for _, window := range s.Windows {
		w.timers.schedule(window.At, window.Line, func() { w.planWindow(window) })
	}
	return w
}

// clock returns the current time on the engine's clock.
func (w *world) clock() time.Time { return epoch.Add(w.now) }

// advance moves the clock forward.
func (w *world) advance(to time.Duration) {
	if to > w.now {
		w.account.advance(to-w.now, w.waiting > 0)
		w.now = to
		w.instantRounds = 0
	}
}

// emit passes a record to the sink.
func (w *world) emit(id gang.ID, f Fact) {
	if w.err == nil {
		w.err = w.sink(Record{w.now, id, f})
	}
}

// queueEvents queues events for the engine's next decision.
func (w *world) queueEvents(events ...scheduler.Event) { w.events = append(w.events, events...) }

// rejectRefused rejects the gangs that the engine refused. The engine's errors are in submission order, so the first
// error belongs to the first submitted gang that is neither pending nor started, and so on.
func (w *world) rejectRefused(refusals error, decisions []scheduler.Decision) error {
	submitted := w.submitted
	w.submitted = nil
	reasons := flattenErrors(refusals)
	if len(reasons) == 0 {
		return nil
	}
	started := make(map[gang.ID]bool)
	for _, d := range decisions {
		if s, ok := d.(scheduler.Start); ok {
			started[s.ID] = true
		}
	}
	for _, j := range submitted {
		if w.engine.IsPending(j.ID) || started[j.ID] {
			continue
		}
		if len(reasons) == 0 {
			return fmt.Errorf("the scheduler neither accepted nor rejected gang %s", j.ID)
		}
		refusal := new(gang.RefusedError)
		if !errors.As(reasons[0], &refusal) {
			return fmt.Errorf("submit gang %s: %w", j.ID, reasons[0])
		}
		reasons = reasons[1:]
		w.reject(j, refusal.Error())
	}
	if len(reasons) > 0 {
		return fmt.Errorf("apply a scheduler event: %w", reasons[0])
	}
	return nil
}

// flattenErrors returns the individual errors in a tree of joined errors.
func flattenErrors(err error) []error {
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		if err == nil {
			return nil
		}
		return []error{err}
	}
	var all []error
	for _, one := range joined.Unwrap() {
		all = append(all, flattenErrors(one)...)
	}
	return all
}
