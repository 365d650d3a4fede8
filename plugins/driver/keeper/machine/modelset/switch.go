package modelset

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/node/runner"
)

// EvictTimeout is how long a switch waits for evictions. An eviction that nothing waits for
// only keeps its part of the budget.
const EvictTimeout = 2 * time.Minute

// Kind classifies a switch by the work that its duration measures.
type Kind int

// The kinds of switch.
const (
	KindOther Kind = iota
	KindWake       // the model was parked
	KindLoad       // the lane had no copy of the model
)

// Switch is the process of making a model the active one. A lane's first load is a Switch too.
type Switch struct {
	For     runner.Attempt
	Key     Key
	Kind    Kind
	Began   time.Time
	WokenAt time.Time
	Failure *Failure
}

// recovery is what a switch has tried after an error.
type recovery int

const (
	noRecovery  recovery = iota
	reloaded             // the model failed to wake, and is loaded again
	substituted          // the model failed to load, and another is woken in its place
)

// activation is the progress of an unfinished Switch.
type activation struct {
	Switch
	// waitingSince is zero unless the switch waits for evictions.
	waitingSince time.Time
	// previousID is the model that the latest Wake parks.
	previousID int
	recovery   recovery
}

// targets reports whether the lane is switching to a model. The receiver may be nil.
func (w *activation) targets(x *model) bool {
	return w != nil && w.Failure == nil && w.Key == x.key && !x.isUnloading()
}

// evictionDeadline returns when the switch stops waiting for evictions, or the zero time if it is not waiting. The
// receiver may be nil.
func (w *activation) evictionDeadline() time.Time {
	if w == nil || w.waitingSince.IsZero() {
		return time.Time{}
	}
	return w.waitingSince.Add(EvictTimeout)
}

// Switching returns the unfinished switch, if there is one.
func (s *Set) Switching() (Switch, bool) {
	if s.switching == nil {
		return Switch{}, false
	}
	return s.switching.Switch, true
}

// Rank records the leader's list of the models to keep, the most valuable first.
func (s *Set) Rank(ranking []string) { s.models.setRanking(ranking) }

// BeginSwitch starts a switch, replacing any unfinished one.
func (s *Set) BeginSwitch(attempt runner.Attempt, key Key) {
	w := &activation{Switch: Switch{For: attempt, Key: key, Began: s.clock.Now()}}
	if s.switching != nil {
		w.previousID = s.switching.previousID
	}
	switch x := s.models.find(key); {
	case x == nil:
		w.Kind = KindLoad
	case x.state == parked:
		w.Kind = KindWake
	}
	s.switching = w

	// The leader identifies models by name, so it cannot track two versions with the same name.
	for _, x := range s.models.all {
		if x.key.Ref == key.Ref {
			x.unwanted = x.key != key
		}
	}
}

// advanceSwitch takes the next step of the switch, and reports whether the switch has ended.
func (s *Set) advanceSwitch() bool {
	w := s.switching
	waitingSince := w.waitingSince
	w.waitingSince = time.Time{}
	if s.stepSwitch(w) {
		if x := s.models.in(active); x != nil {
			x.unwanted = false
		}
		return true
	}
	if w.waitingSince.IsZero() || waitingSince.IsZero() {
		return false
	}
	w.waitingSince = waitingSince // it is still the same wait
	if s.clock.Now().Before(w.evictionDeadline()) {
		return false
	}
	w.Failure = &Failure{Err: fmt.Errorf("the runner did not evict a model within %v", EvictTimeout), Fatal: true}
	return true
}

func (s *Set) stepSwitch(w *activation) (ended bool) {
	switch x := s.models.find(w.Key); {
	case w.Failure != nil && w.Failure.Fatal:
		return true
	case s.models.in(waking) != nil: // wait even for the wake of a replaced switch, since a wake cannot be abandoned
	case w.Failure != nil:
		if s.wakeSubstitute() {
			return false
		}
		w.Failure.Fatal = s.models.in(active) == nil
		return w.Failure.Fatal || !s.awaitEvictions((*model).blocks)
	case x == nil:
		if w.Kind == KindWake {
			w.Kind = KindOther
		}
		s.models.open(w.Key, false)
	case x.state == opened:
		s.loadTarget(x)
	case x.state == parked:
		s.wakeTarget(x)
	case x.state == active:
		return !s.awaitEvictions((*model).blocks)
	}
	return false
}

// awaitEvictions reports whether the switch has to wait for a matching model.
func (s *Set) awaitEvictions(match func(*model) bool) bool {
	if s.models.first(match) == nil {
		return false
	}
	s.switching.waitingSince = s.clock.Now()
	return true
}

// wakeSubstitute activates the most valuable parked model after a failed load for which the active model was evicted.
// It reports whether that wake is in progress.
func (s *Set) wakeSubstitute() bool {
	w := s.switching
	if w.recovery != noRecovery || s.models.in(active) != nil {
		return false
	}
	for _, x := range slices.Backward(s.models.byValue()) {
		if x.state != parked {
			continue
		}
		if !s.awaitEvictions((*model).blocks) {
			w.recovery = substituted
			w.previousID = 0
			s.models.wake(x)
		}
		return true
	}
	return false
}

// freeBudget evicts models, the least valuable first, until need bytes are free. It evicts the active model only if
// that saves a parked model, which can then replace it.
func (s *Set) freeBudget(need int64) {
	fits := func(freed int64) bool { return min(s.models.freeBytes(), s.models.expectedHeadroom())+freed >= need }
	for _, x := range s.models.byValue() {
		savesParked := x.state == active && s.models.isRanked(x) && fits(x.bytes) && s.models.in(parked) != nil
		if (x.state == parked || savesParked) && (!fits(0) || s.models.full()) {
			s.models.evict(x)
		}
	}
}

// loadTarget frees memory and starts the load. It keeps one model if it can, so that a failed load leaves the lane
// warm. The last model is evicted only for a known model size, never for an estimate from the size of the files.
func (s *Set) loadTarget(x *model) {
	s.abandonPreload() // a gang is waiting, so its load gets the disk and the memory
	if s.models.in(measuring) != nil {
		return
	}
	known := s.history.bytes(x.key)
	s.freeBudget(s.estimate(x))
	current := s.models.in(active)
	if current != nil && s.models.freeBytes() < max(known, 1) {
		s.models.evict(current)
	}
	if s.awaitEvictions((*model).isUnloading) {
		return
	}
	x.background = false
	if known > s.models.budget {
		s.models.load(x, 0)
	} else {
		s.models.load(x, s.models.freeBytes())
	}
}

func (s *Set) wakeTarget(x *model) {
	fits := func() bool { return s.models.freeBytes() >= 0 }
	s.evictParked(fits)
	current := s.models.in(active)
	if current != nil && (current.direct || !fits()) {
		s.models.evict(current)
	}
	if s.awaitEvictions((*model).blocks) {
		return
	}
	w := s.switching
	w.WokenAt = s.clock.Now()
	w.previousID = 0
	if current != nil {
		current.park(s.clock.Now())
		w.previousID = current.id
	}
	s.models.wake(x)
}

// wakeFailed handles a failed wake. It also evicts the previous model, which may be stuck halfway off the GPUs.
func (s *Set) wakeFailed(x *model, f Failure) {
	w := s.switching
	if w.targets(x) {
		if w.recovery == reloaded {
			w.Failure = &f
		} else {
			s.actions.Warn(fmt.Sprintf("Failed to wake model %s; loading it again: %v", x.key.Ref, f))
		}
		w.recovery = reloaded
		w.Kind = KindOther
	}
	s.models.evict(x)
	if previous := s.models.expecting(w.previousID, parked); previous != nil {
		s.models.evict(previous)
		previous.blocking = true
	}
}
