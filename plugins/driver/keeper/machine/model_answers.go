package machine

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/node/runner"
)

// modelFailure is why a model could not be loaded or woken.
type modelFailure struct {
	class, message string
	// local is the rank that reported it, unless err is set.
	local int
	// err is the keeper's own finding.
	err error
	// fatal is true if the ranks cannot be used any more.
	fatal bool
}

func keeperFailure(err error) modelFailure {
	return modelFailure{class: cmp.Or(nodeErrorClass(err), runner.ClassLoad), message: err.Error(), err: err}
}

func (f modelFailure) String() string {
	if f.err != nil {
		return f.message
	}
	return fmt.Sprintf("rank %d failed (%s): %s", f.local, f.class, f.message)
}

func (s *modelSet) opened(e ModelOpened) {
	if x := s.expecting(e.ID, modelOpening); x != nil {
		if x.state, x.opened = modelOpened, e; e.Err != nil {
			s.loadFailed(x, keeperFailure(e.Err))
		}
	}
}

func (s *modelSet) loaded(local int, msg runner.Loaded) {
	x := s.expecting(msg.ID, modelLoading)
	if x == nil || x.answered[local] {
		return
	}
	if !x.direct {
		x.privateBytes += msg.Bytes
	}
	if x.answer(local) {
		x.state = modelMeasuring
		s.do(MeasureModel{x.id})
	}
}

func (s *modelSet) measured(e ModelMeasured) {
	x := s.expecting(e.ID, modelMeasuring)
	if x == nil {
		return
	}
	if e.Err != nil {
		s.loadFailed(x, keeperFailure(e.Err))
		return
	}
	x.state, x.since = modelParked, s.now
	if x.direct {
		return
	}
	x.reservedBytes, x.bytes = 0, e.SharedBytes+x.privateBytes
	s.history.put(modelRecord{key: x.key, bytes: x.bytes})
	switch {
	case s.freeBytes() >= 0:
	case !s.isTarget(x):
		s.declinePreload(x)
	case x.bytes > s.budget:
		s.evict(x) // and load it again, straight onto the GPUs
	}
}

func (s *modelSet) failed(local int, msg runner.ModelError) {
	f := modelFailure{class: msg.Class, message: msg.Message, local: local}
	if x := s.expecting(msg.ID, modelWaking); x != nil {
		s.wakeFailed(x, f)
		return
	}
	x := s.expecting(msg.ID, modelLoading)
	switch {
	case x == nil:
	case msg.Class == runner.ClassTooLarge && !x.direct:
		// Each try gets more room than the last, even if the runner understates its need.
		s.history.put(modelRecord{key: x.key, bytes: max(msg.Bytes, x.reservedBytes+1)})
		if !s.isTarget(x) {
			s.declinePreload(x)
		}
		s.evict(x)
	default:
		s.loadFailed(x, f)
	}
}

// loadFailed lets a switch that waited for a background load try again in the foreground.
func (s *modelSet) loadFailed(x *model, f modelFailure) {
	if x.background {
		s.preloadFailed(x, f)
	} else if s.isTarget(x) {
		s.switching.failure = &f
	}
	s.evict(x)
}

func (s *modelSet) evicted(local int, msg runner.Evicted) {
	if x := s.expecting(msg.ID, modelEvicting); x != nil && x.answer(local) {
		s.close(x)
	}
}

func (s *modelSet) closed(e ModelClosed) {
	s.models = slices.DeleteFunc(s.models, func(x *model) bool { return x.id == e.ID && x.state == modelClosing })
}

// discarded evicts a model whose files were damaged. It reports false if the lane cannot do without
// it. A switch opens its model again, and so finds out whether the files have been repaired.
func (s *modelSet) discarded(e ModelDiscarded) bool {
	x := s.first(func(x *model) bool { return x.id == e.ID })
	switch {
	case x == nil:
	case x.state == modelActive && s.switching == nil:
		return false
	case x.state == modelOpening: // the event has overtaken ModelOpened
		x.state = modelOpened
		fallthrough
	default:
		s.evict(x)
	}
	return true
}
