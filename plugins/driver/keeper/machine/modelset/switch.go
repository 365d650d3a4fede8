package modelset

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/node/runner"
)

// EvictTimeout is how long a switch waits for evictions. If no switch waits for an eviction, it has no timeout, and
// the model only continues to count against the budget.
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

// recovery is the way in which a switch has tried to recover from an error.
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
	// previousID identifies the formerly active model, which the latest Wake parks.
	previousID int
	recovery   recovery
}

// targets reports whether the lane is switching to a model. The receiver may be nil.
func (sw *activation) targets(m *model) bool {
	return sw != nil && sw.Failure == nil && sw.Key == m.key && !m.isUnloading()
}

// evictionDeadline returns when the switch stops waiting for evictions, or the zero time if it is not waiting. The
// receiver may be nil.
func (sw *activation) evictionDeadline() time.Time {
	if sw == nil || sw.waitingSince.IsZero() {
		return time.Time{}
	}
	return sw.waitingSince.Add(EvictTimeout)
}

// Switching returns the unfinished switch, if there is one.
func (s *Set) Switching() (Switch, bool) {
	if s.switching == nil {
		return Switch{}, false
	}
	return s.switching.Switch, true
}

// SetRanking records the leader's list of the models to keep, the most valuable first.
func (s *Set) SetRanking(ranking []string) { s.models.setRanking(ranking) }

// BeginSwitch starts a switch, replacing any unfinished one.
func (s *Set) BeginSwitch(attempt runner.Attempt, key Key) {
	sw := &activation{Switch: Switch{For: attempt, Key: key, Began: s.clock.Now()}}
	if s.switching != nil {
		sw.previousID = s.switching.previousID
	}
	switch m := s.models.find(key); {
	case m == nil:
		sw.Kind = KindLoad
	case m.state == parked:
		sw.Kind = KindWake
	}
	s.switching = sw

	// The leader identifies models by name, so it cannot track two versions with the same name.
	for _, m := range s.models.all {
		if m.key.Ref == key.Ref {
			m.unwanted = m.key != key
		}
	}
}

// advanceSwitch takes the next step of the switch, and reports whether the switch has ended.
func (s *Set) advanceSwitch() bool {
	sw := s.switching
	waitingSince := sw.waitingSince
	sw.waitingSince = time.Time{}
	if s.stepSwitch(sw) {
		if m := s.models.firstInState(active); m != nil {
			m.unwanted = false
		}
		return true
	}
	if sw.waitingSince.IsZero() || waitingSince.IsZero() {
		return false
	}
	sw.waitingSince = waitingSince // it is still the same wait
	if s.clock.Now().Before(sw.evictionDeadline()) {
		return false
	}
	sw.Failure = &Failure{Err: fmt.Errorf("the runner did not evict a model within %v", EvictTimeout), Fatal: true}
	return true
}

func (s *Set) stepSwitch(sw *activation) (ended bool) {
	switch m := s.models.find(sw.Key); {
	case sw.Failure != nil && sw.Failure.Fatal:
		return true
	case s.models.firstInState(waking) != nil: // wait even for the wake of a replaced switch, since a wake cannot be abandoned
	case sw.Failure != nil:
		if s.wakeSubstitute() {
			return false
		}
		sw.Failure.Fatal = s.models.firstInState(active) == nil
		return sw.Failure.Fatal || !s.awaitEvictions((*model).blocks)
	case m == nil:
		if sw.Kind == KindWake {
			sw.Kind = KindOther
		}
		s.models.open(sw.Key, false)
	case m.state == opened:
		s.loadTarget(m)
	case m.state == parked:
		s.wakeTarget(m)
	case m.state == active:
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
	sw := s.switching
	if sw.recovery != noRecovery || s.models.firstInState(active) != nil {
		return false
	}
	for _, m := range slices.Backward(s.models.byValue()) {
		if m.state != parked {
			continue
		}
		if !s.awaitEvictions((*model).blocks) {
			sw.recovery = substituted
			sw.previousID = 0
			s.models.wake(m)
		}
		return true
	}
	return false
}

// freeBudget evicts models, the least valuable first, until needBytes are free. It evicts the active model only if
// that avoids the eviction of a parked model, which can then be woken in its place.
func (s *Set) freeBudget(needBytes int64) {
	fits := func(freed int64) bool {
		return min(s.models.freeBytes(), s.models.expectedHeadroom())+freed >= needBytes
	}
	for _, m := range s.models.byValue() {
		savesParked := m.state == active && s.models.isRanked(m) && fits(m.bytes) && s.models.firstInState(parked) != nil
		if (m.state == parked || savesParked) && (!fits(0) || s.models.isFull()) {
			s.models.evict(m)
		}
	}
}

// loadTarget frees memory, and starts to load the switch's model. If possible, it keeps one other model, so that a
// failed load leaves the lane warm. It evicts that last model only if the new model's size is known, and never for an
// estimate from the size of its files.
func (s *Set) loadTarget(m *model) {
	s.abandonPreload() // a gang is waiting, so its load gets the disk and the memory
	if s.models.firstInState(measuring) != nil {
		return
	}
	knownBytes := s.history.bytes(m.key)
	s.freeBudget(s.estimatedBytes(m))
	current := s.models.firstInState(active)
	if current != nil && s.models.freeBytes() < max(knownBytes, 1) {
		s.models.evict(current)
	}
	if s.awaitEvictions((*model).isUnloading) {
		return
	}
	m.background = false
	if knownBytes > s.models.budgetBytes {
		s.models.load(m, 0)
	} else {
		s.models.load(m, s.models.freeBytes())
	}
}

func (s *Set) wakeTarget(m *model) {
	fits := func() bool { return s.models.freeBytes() >= 0 }
	s.evictParked(fits)
	current := s.models.firstInState(active)
	if current != nil && (current.direct || !fits()) {
		s.models.evict(current)
	}
	if s.awaitEvictions((*model).blocks) {
		return
	}
	sw := s.switching
	sw.WokenAt = s.clock.Now()
	sw.previousID = 0
	if current != nil {
		current.park(s.clock.Now())
		sw.previousID = current.id
	}
	s.models.wake(m)
}

// handleWakeFailed handles a failed wake. It also evicts the previous model, which may be stuck halfway off the GPUs.
func (s *Set) handleWakeFailed(m *model, f Failure) {
	sw := s.switching
	if sw.targets(m) {
		if sw.recovery == reloaded {
			sw.Failure = &f
		} else {
			s.actions.Warn(fmt.Sprintf("Failed to wake model %s; loading it again: %v", m.key.Ref, f))
		}
		sw.recovery = reloaded
		sw.Kind = KindOther
	}
	s.models.evict(m)
	if previous := s.models.findInState(sw.previousID, parked); previous != nil {
		s.models.evict(previous)
		previous.blocking = true
	}
}
