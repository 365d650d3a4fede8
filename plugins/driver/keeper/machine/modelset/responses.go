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

// HandleOpened records the result of Actions.Open.
func (s *Set) HandleOpened(id int, files Files, err error) {
	m := s.models.findInState(id, opening)
	if m == nil {
		return
	}
	m.state = opened
	m.files = files
	if err != nil {
		s.handleLoadFailed(m, Failure{Err: err})
	}
}

// HandleLoaded records a rank's response to runner.Load.
func (s *Set) HandleLoaded(local int, msg runner.Loaded) {
	m := s.models.findInState(msg.ID, loading)
	if m == nil || m.responded[local] {
		return
	}
	if !m.direct {
		m.privateBytes += msg.Bytes
	}
	if m.recordResponse(local) {
		m.state = measuring
		s.actions.Measure(m.id)
	}
}

// HandleMeasured records the result of Actions.Measure.
func (s *Set) HandleMeasured(id int, sharedBytes int64, err error) {
	m := s.models.findInState(id, measuring)
	if m == nil {
		return
	}
	if err != nil {
		s.handleLoadFailed(m, Failure{Err: err})
		return
	}
	m.park(s.clock.Now())
	if m.direct {
		return
	}
	m.reservedBytes = 0
	m.bytes = sharedBytes + m.privateBytes
	s.history.put(record{key: m.key, bytes: m.bytes})
	switch {
	case s.models.freeBytes() >= 0:
	case !s.switching.targets(m):
		s.declinePreload(m)
	case m.bytes > s.models.budgetBytes:
		s.models.evict(m) // it is then loaded again, directly onto the GPUs
	}
}

// Waking reports whether a model is being woken, and which ranks have responded.
func (s *Set) Waking(id int) (responded []bool, ok bool) {
	m := s.models.findInState(id, waking)
	if m == nil {
		return nil, false
	}
	return slices.Clone(m.responded), true
}

// HandleWoke records a rank's response to runner.Wake.
func (s *Set) HandleWoke(local, id int) {
	m := s.models.findInState(id, waking)
	if m != nil && m.recordResponse(local) {
		m.state = active
	}
}

// HandleFailure records a rank's error in response to runner.Load or runner.Wake.
func (s *Set) HandleFailure(local int, msg runner.ModelError) {
	f := Failure{Local: local, Class: msg.Class, Message: msg.Message}
	if m := s.models.findInState(msg.ID, waking); m != nil {
		s.handleWakeFailed(m, f)
		return
	}
	m := s.models.findInState(msg.ID, loading)
	switch {
	case m == nil:
	case msg.Class == runner.ClassTooLarge && !m.direct:
		// Each attempt gets more memory than the last, even if the runner understates its need.
		s.history.put(record{key: m.key, bytes: max(msg.Bytes, m.reservedBytes+1)})
		if !s.switching.targets(m) {
			s.declinePreload(m)
		}
		s.models.evict(m)
	default:
		s.handleLoadFailed(m, f)
	}
}

// handleLoadFailed records the failure of a load, and evicts the model. The failure of a background load does not fail a
// switch that waited for it. That switch tries again in the foreground.
func (s *Set) handleLoadFailed(m *model, f Failure) {
	if m.background {
		s.handlePreloadFailed(m, f)
	} else if s.switching.targets(m) {
		s.switching.Failure = &f
	}
	s.models.evict(m)
}

// HandleEvicted records a rank's response to runner.Evict.
func (s *Set) HandleEvicted(local, id int) {
	m := s.models.findInState(id, evicting)
	if m != nil && m.recordResponse(local) {
		s.models.close(m)
	}
}

// HandleClosed records the result of Actions.Close.
func (s *Set) HandleClosed(id int) {
	if m := s.models.findInState(id, closing); m != nil {
		s.models.remove(m)
	}
}

// Discard evicts a model whose files were damaged. It returns false if the lane cannot work without the model. A
// switch opens its model again, and so finds out whether the files have been repaired.
func (s *Set) Discard(id int) bool {
	m := s.models.first(func(m *model) bool { return m.id == id })
	switch {
	case m == nil:
		return true
	case m.state == active && s.switching == nil:
		return false
	case m.state == opening: // this event arrived before HandleOpened
		m.state = opened
	}
	s.models.evict(m)
	return true
}
