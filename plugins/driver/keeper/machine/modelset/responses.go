package modelset

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/node/runner"
)

// Failure is the reason why a model could not be loaded or woken.
type Failure struct {
	// Err is an error that the keeper detected itself. If it is nil, the rank Local has reported Class and Message.
	Err            error
	Local          int
	Class, Message string
	// Fatal is true if the ranks cannot be used any more.
	Fatal bool
}

func (f Failure) String() string {
	if f.Err != nil {
		return f.Err.Error()
	}
	return fmt.Sprintf("rank %d failed (%s): %s", f.Local, f.Class, f.Message)
}

// Opened records the result of Actions.Open.
func (s *Set) Opened(id int, files Files, err error) {
	x := s.models.expecting(id, opening)
	if x == nil {
		return
	}
	x.state = opened
	x.files = files
	if err != nil {
		s.loadFailed(x, Failure{Err: err})
	}
}

// Loaded records a rank's response to runner.Load.
func (s *Set) Loaded(local int, msg runner.Loaded) {
	x := s.models.expecting(msg.ID, loading)
	if x == nil || x.responded[local] {
		return
	}
	if !x.direct {
		x.privateBytes += msg.Bytes
	}
	if x.recordResponse(local) {
		x.state = measuring
		s.actions.Measure(x.id)
	}
}

// Measured records the result of Actions.Measure.
func (s *Set) Measured(id int, sharedBytes int64, err error) {
	x := s.models.expecting(id, measuring)
	if x == nil {
		return
	}
	if err != nil {
		s.loadFailed(x, Failure{Err: err})
		return
	}
	x.park(s.clock.Now())
	if x.direct {
		return
	}
	x.reservedBytes = 0
	x.bytes = sharedBytes + x.privateBytes
	s.history.put(record{key: x.key, bytes: x.bytes})
	switch {
	case s.models.freeBytes() >= 0:
	case !s.switching.targets(x):
		s.declinePreload(x)
	case x.bytes > s.models.budget:
		s.models.evict(x) // it is then loaded again, directly onto the GPUs
	}
}

// Waking reports whether a model is being woken, and which ranks have responded.
func (s *Set) Waking(id int) (responded []bool, ok bool) {
	x := s.models.expecting(id, waking)
	if x == nil {
		return nil, false
	}
	return slices.Clone(x.responded), true
}

// Woke records a rank's response to runner.Wake.
func (s *Set) Woke(local, id int) {
	x := s.models.expecting(id, waking)
	if x != nil && x.recordResponse(local) {
		x.state = active
	}
}

// Failed records a rank's error in response to runner.Load or runner.Wake.
func (s *Set) Failed(local int, msg runner.ModelError) {
	f := Failure{Local: local, Class: msg.Class, Message: msg.Message}
	if x := s.models.expecting(msg.ID, waking); x != nil {
		s.wakeFailed(x, f)
		return
	}
	x := s.models.expecting(msg.ID, loading)
	switch {
	case x == nil:
	case msg.Class == runner.ClassTooLarge && !x.direct:
		// Each attempt gets more memory than the last, even if the runner understates its need.
		s.history.put(record{key: x.key, bytes: max(msg.Bytes, x.reservedBytes+1)})
		if !s.switching.targets(x) {
			s.declinePreload(x)
		}
		s.models.evict(x)
	default:
		s.loadFailed(x, f)
	}
}

// loadFailed lets a switch that waited for a background load try again in the foreground.
func (s *Set) loadFailed(x *model, f Failure) {
	if x.background {
		s.preloadFailed(x, f)
	} else if s.switching.targets(x) {
		s.switching.Failure = &f
	}
	s.models.evict(x)
}

// Evicted records a rank's response to runner.Evict.
func (s *Set) Evicted(local, id int) {
	x := s.models.expecting(id, evicting)
	if x != nil && x.recordResponse(local) {
		s.models.close(x)
	}
}

// Closed records the result of Actions.Close.
func (s *Set) Closed(id int) {
	if x := s.models.expecting(id, closing); x != nil {
		s.models.remove(x)
	}
}

// Discard evicts a model whose files were damaged. It returns false if the lane cannot work without the model. A
// switch opens its model again, and so finds out whether the files have been repaired.
func (s *Set) Discard(id int) bool {
	x := s.models.first(func(x *model) bool { return x.id == id })
	switch {
	case x == nil:
		return true
	case x.state == active && s.switching == nil:
		return false
	case x.state == opening: // this event arrived before Opened
		x.state = opened
	}
	s.models.evict(x)
	return true
}
