package sim

import (
	"fmt"
	"math"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// Engine is the scheduler under simulation. *scheduler.Engine implements it.
type Engine interface {
	// Apply applies an event, and returns all decisions that follow from it.
	Apply(event scheduler.Event, now time.Time) ([]scheduler.Decision, error)
	// Next returns the next time at which a decision may change without any event.
	Next() (time.Time, bool)
	// Reasons returns the wait reason of each gang. The reason is empty for a gang that is not pending.
	Reasons(ids []gang.ID) []string
	// IsPending reports whether a gang is in the queue.
	IsPending(id gang.ID) bool
}

// Forever is the Options.Until of a simulation that runs until nothing more can happen.
const Forever = time.Duration(math.MaxInt64)

// These limits stop a simulation that would never end. A round is one call of the engine.
const (
	// A simulation may have maxRounds decisions, plus roundsPerItem for each gang and event.
	maxRounds     = 1_000_000
	roundsPerItem = 1_000
	// One instant may have maxInstantRounds decisions, plus instantRoundsPerItem for each gang and event.
	maxInstantRounds     = 1_000
	instantRoundsPerItem = 10
	// maxIdleRounds limits the consecutive rounds in which only the engine's timer fired, no gang ran, and nothing was decided.
	maxIdleRounds = 10_000
)

// Options configures a simulation.
type Options struct {
	// Until is the virtual time at which the simulation ends at the latest, or Forever.
	Until time.Duration
	// Estimator supplies the run time estimates that the engine sees. If it is nil, the scenario's estimates are used.
	Estimator Estimator
	// Capacity, if not nil, is called with a node's number of usable or allocated GPUs, at the start and after every change.
	Capacity func(at time.Duration, node string, gpus int)
	// Brief omits the wait reasons, which take longer to compute than the decisions.
	Brief bool
	Fleet FleetOptions
}

// Estimator models what users and services know about run times.
type Estimator interface {
	// Estimate returns the estimate of an arriving gang, at its preferred size and speed 1, or 0 for none. learned is
	// set if the estimate does not come from the gang's owner.
	Estimate(g *config.ScenarioGang) (estimate time.Duration, learned bool)
	// Finished is called when a gang has succeeded.
	Finished(g *config.ScenarioGang)
}

// Run simulates a scenario until nothing more can happen, or until o.Until, and passes each record to emit. The last
// record is the *Summary. The engine must be new, and created with the scenario's EngineRules. Run returns the Life
// of each gang, in scenario order. An error from emit ends the simulation. Any other error means that the engine and
// the simulator disagree.
func Run(s *config.Scenario, e Engine, o Options, emit func(Record) error) ([]Life, error) {
	if bare, ok := e.(*scheduler.Engine); ok && o.Brief { // only an unwrapped engine, because a wrapper may record the waits
		bare.OmitWaits()
	}
	w := newWorld(s, e, o, emit)
	if err := w.run(o.Until); err != nil {
		return nil, fmt.Errorf("simulate the scenario at %s: %w", w.now, err)
	}
	return w.lives(), nil
}

// run is the main loop. It advances the clock to the next timer, fires all timers that are due, and lets the engine decide.
func (w *world) run(until time.Duration) error {
	for (w.unfinished > 0 || w.downloads.hasUnfinished()) && w.err == nil {
		at, due := w.next()
		if w.downloads.stepBefore(at, due, until) {
			continue
		}
		if !due || w.idleRounds > maxIdleRounds {
			w.stalled = true
			break
		}
		if at > until {
			w.advance(until)
			break
		}
		w.advance(at)
		w.fireTimers()
		if err := w.decide(); err != nil {
			return err
		}
		w.fleet.scale()
	}
	w.emit("", w.summary())
	return w.err
}

// next returns the time of the next event, or of the engine's next timer if that is earlier.
func (w *world) next() (time.Duration, bool) {
	if len(w.events) > 0 {
		return w.now, true
	}
	at, due := w.timers.next()
	if t, expires := w.lanes.next(); expires && (!due || t < at) {
		at = t
		due = true
	}
	if wakeup, ok := w.engine.Next(); ok {
		if t := wakeup.Sub(epoch); !due || t < at {
			return t, true
		}
	}
	return at, due
}

// fireTimers runs all timers that are due now.
func (w *world) fireTimers() {
	w.lanes.expire()
	for {
		do, due := w.timers.pop(w.now)
		if !due {
			return
		}
		do()
	}
}

// decide sends the engine the events of the current instant, and executes its decisions.
func (w *world) decide() error {
	if err := w.countRound(); err != nil {
		return err
	}
	var event scheduler.Event = scheduler.Tick{}
	if len(w.events) > 0 {
		event = scheduler.Together(w.events)
	}
	w.events = nil
	decisions, refusals := w.engine.Apply(event, w.clock())
	if err := w.rejectRefused(refusals, decisions); err != nil {
		return err
	}
	for _, d := range decisions {
		if err := w.execute(d); err != nil {
			return err
		}
	}
	w.idleRounds++
	if _, due := w.timers.next(); due || len(decisions) > 0 || w.running > 0 {
		w.idleRounds = 0
	}
	return nil
}

// countRound counts a round, and returns an error if the simulation appears to loop forever.
func (w *world) countRound() error {
	items := len(w.scenario.Gangs) + len(w.scenario.Events)
	w.rounds++
	w.instantRounds++
	if w.instantRounds > maxInstantRounds+instantRoundsPerItem*items {
		return fmt.Errorf("the scheduler did not converge after %d rounds at the same instant", w.instantRounds)
	}
	if w.rounds > maxRounds+roundsPerItem*items {
		return fmt.Errorf("the simulation did not finish after %d scheduler rounds", w.rounds)
	}
	return nil
}
