package machine

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
)

// evictTimeout is how long a switch waits for evictions. An eviction that nothing waits for
// only keeps its part of the budget.
const evictTimeout = 2 * time.Minute

// switchKind says what the duration of a switch measures.
type switchKind int

const (
	switchOther switchKind = iota
	switchWake             // the model was parked
	switchLoad             // the lane had nothing of the model
)

// modelSwitch is the work of making a model the active one. A lane's first load is one too.
type modelSwitch struct {
	run     *linkpb.Run
	key     modelKey
	kind    switchKind
	began   time.Time
	wokenAt time.Time
	// waitingSince is zero unless it waits for evictions.
	waitingSince time.Time
	// previousID is the model that the latest Wake parks.
	previousID int
	fellBack   bool
	// substituted is true once another model has been woken in place of one that failed to load.
	substituted bool
	failure     *modelFailure
}

// beginSwitch replaces an unfinished switch.
func (s *modelSet) beginSwitch(run *linkpb.Run) {
	w := &modelSwitch{run: run, key: keyOf(run.GetModel(), run.GetPins()), began: s.now}
	if s.switching != nil {
		w.previousID = s.switching.previousID
	}
	s.switching = w
	switch x := s.find(w.key); {
	case x == nil:
		w.kind = switchLoad
	case x.state == modelParked:
		w.kind = switchWake
	}
	// The leader knows models by name, so it cannot keep track of two versions under one.
	for _, x := range s.models {
		if x.key.ref == w.key.ref {
			x.unwanted = x.key != w.key
		}
	}
}

// advanceSwitch reports whether the switch has ended.
func (s *modelSet) advanceSwitch() bool {
	w := s.switching
	waitingSince := w.waitingSince
	w.waitingSince = time.Time{}
	if s.stepSwitch(w) {
		if x := s.in(modelActive); x != nil {
			x.unwanted = false
		}
		return true
	}
	if w.waitingSince.IsZero() || waitingSince.IsZero() {
		return false
	}
	if w.waitingSince = waitingSince; s.now.Before(s.evictionDeadline()) {
		return false
	}
	f := keeperFailure(fmt.Errorf("the runner did not evict a model within %v", evictTimeout))
	f.fatal, w.failure = true, &f
	return true
}

func (s *modelSet) stepSwitch(w *modelSwitch) (ended bool) {
	switch x := s.find(w.key); {
	case w.failure != nil && w.failure.fatal:
		return true
	case s.in(modelWaking) != nil: // even that of a replaced switch, since a wake cannot be abandoned
	case w.failure != nil && s.wakeSubstitute():
	case w.failure != nil:
		w.failure.fatal = s.in(modelActive) == nil
		return w.failure.fatal || !s.awaitEvictions(isBlocking)
	case x == nil:
		if w.kind == switchWake {
			w.kind = switchOther
		}
		s.open(w.key, false)
	case x.state == modelOpened:
		s.loadTarget(x)
	case x.state == modelParked:
		s.wakeTarget(x)
	case x.state == modelActive:
		return !s.awaitEvictions(isBlocking)
	}
	return false
}

func isBlocking(x *model) bool { return x.blocking }

// awaitEvictions reports whether the switch has to wait for a matching model.
func (s *modelSet) awaitEvictions(match func(*model) bool) bool {
	if s.first(match) == nil {
		return false
	}
	s.switching.waitingSince = s.now
	return true
}

func (s *modelSet) evictionDeadline() time.Time {
	if s.switching == nil || s.switching.waitingSince.IsZero() {
		return time.Time{}
	}
	return s.switching.waitingSince.Add(evictTimeout)
}

// wakeSubstitute activates the most valuable parked model after a failed load for which the active
// one was evicted. It reports whether that is under way.
func (s *modelSet) wakeSubstitute() bool {
	w := s.switching
	if w.fellBack || w.substituted || s.in(modelActive) != nil {
		return false
	}
	for _, x := range slices.Backward(s.byValue()) {
		if x.state != modelParked {
			continue
		}
		if !s.awaitEvictions(isBlocking) {
			w.substituted, w.previousID = true, 0
			s.order(x, modelWaking, runner.Wake{ID: x.id})
		}
		return true
	}
	return false
}

// makeRoom evicts by value. The active model goes only if that saves a parked one, which can
// then replace it.
func (s *modelSet) makeRoom(need int64) {
	fits := func(freed int64) bool { return min(s.freeBytes(), s.expectedHeadroom())+freed >= need }
	for _, x := range s.byValue() {
		spares := x.state == modelActive && slices.Contains(s.ranking, x.key.ref) && fits(x.bytes) && s.in(modelParked) != nil
		if (x.state == modelParked || spares) && (!fits(0) || s.full()) {
			s.evict(x)
		}
	}
}

// loadTarget makes room and starts the load. One model stays if it can, so that a failed load
// leaves the lane warm: only a known size evicts the last, never the size of the files.
func (s *modelSet) loadTarget(x *model) {
	s.abandonPreload() // a gang is waiting, so its load gets the disk and the memory
	if s.in(modelMeasuring) != nil {
		return
	}
	known := s.history.bytes(x.key)
	s.makeRoom(s.estimate(x))
	if active := s.in(modelActive); active != nil && s.freeBytes() < max(known, 1) {
		s.evict(active)
	}
	if s.awaitEvictions((*model).leaving) {
		return
	}
	x.background = false
	if known > s.budget {
		s.load(x, 0)
	} else {
		s.load(x, s.freeBytes())
	}
}

func (s *modelSet) wakeTarget(x *model) {
	fits := func() bool { return s.freeBytes() >= 0 }
	s.evictParked(fits)
	active := s.in(modelActive)
	if active != nil && (active.direct || !fits()) {
		s.evict(active)
	}
	if s.awaitEvictions(isBlocking) {
		return
	}
	w := s.switching
	w.wokenAt, w.previousID = s.now, 0
	if active != nil {
		active.state, active.since, w.previousID = modelParked, s.now, active.id
	}
	s.order(x, modelWaking, runner.Wake{ID: x.id})
}

// wakeFailed also evicts the previous model, which may be stuck halfway off the GPUs.
func (s *modelSet) wakeFailed(x *model, f modelFailure) {
	w := s.switching
	if s.isTarget(x) {
		if w.fellBack {
			w.failure = &f
		} else {
			s.do(Tell{Message: Clip(fmt.Sprintf("Failed to wake model %s; loading it again: %v", x.key.ref, f), MaxMessageBytes)})
		}
		w.fellBack, w.kind = true, switchOther
	}
	s.evict(x)
	if previous := s.expecting(w.previousID, modelParked); previous != nil {
		s.evict(previous)
		previous.blocking = true
	}
}
