package machine

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
)

const (
	// maxPreloadTime limits a background load, unless ready_timeout is shorter.
	maxPreloadTime = 30 * time.Minute
	// preloadPause is how long background loads pause after one did not fit or failed.
	// It doubles with each further failure of a model, up to maxPreloadDoublings times.
	preloadPause        = 30 * time.Second
	maxPreloadDoublings = 6
)

// preload takes the order. A lane loads one model at a time in the background.
func (s *modelSet) preload(order *linkpb.Preload) {
	for _, x := range s.models {
		if slices.Contains(order.GetEvict(), x.key.ref) && !s.isTarget(x) && (x.state != modelActive || s.switching != nil) {
			x.unwanted = true
		}
	}
	s.evictUnwanted()
	key := keyOf(order.GetModel(), order.GetPins())
	held := s.first(func(x *model) bool { return x.key.ref == key.ref && !x.leaving() })
	if key.ref != "" && held == nil && s.preloading() == nil && s.mayPreload() && (s.switching == nil || s.switching.key.ref != key.ref) {
		s.open(key, true)
	}
}

func (s *modelSet) mayPreload() bool {
	direct := s.first(func(x *model) bool { return x.direct && !x.leaving() })
	return !s.preloadUnsupported && s.preloadAt.IsZero() && direct == nil
}

// preloading returns the unfinished background load that no switch waits for, or nil.
func (s *modelSet) preloading() *model {
	return s.first(func(x *model) bool { return x.background && x.state < modelParked && !x.unwanted && !s.isTarget(x) })
}

func (s *modelSet) advancePreload() {
	x := s.preloading()
	if x == nil || x.state != modelOpened || s.first((*model).leaving) != nil {
		return
	}
	if room := min(s.freeBytes(), s.headroom); room >= s.estimate(x) && !s.full() && s.mayPreload() {
		s.load(x, room)
	} else {
		s.declinePreload(x)
	}
}

func (s *modelSet) abandonPreload() {
	if x := s.preloading(); x != nil && x.state == modelLoading {
		s.evict(x)
	}
}

// declinePreload drops a model that does not fit. The pause keeps the leader from asking again at once.
func (s *modelSet) declinePreload(x *model) {
	s.evict(x)
	s.pausePreloads(preloadPause)
}

func (s *modelSet) pausePreloads(pause time.Duration) {
	if at := s.now.Add(pause); at.After(s.preloadAt) {
		s.preloadAt = at
	}
}

func (s *modelSet) preloadFailed(x *model, f modelFailure) {
	if f.class == runner.ClassUnsupported {
		s.preloadUnsupported = true
		return
	}
	record := s.history.get(x.key)
	s.pausePreloads(preloadPause << min(record.failures, maxPreloadDoublings))
	record.failures++
	s.history.put(record)
	s.do(Tell{Message: Clip(fmt.Sprintf("Failed to load model %s in the background: %v", x.key.ref, f), MaxMessageBytes)})
}

func (s *modelSet) preloadDeadline() time.Time {
	if x := s.preloading(); x != nil {
		return x.since.Add(s.preloadTimeout)
	}
	return time.Time{}
}

func (s *modelSet) expirePreload() {
	if !s.now.Before(s.preloadAt) {
		s.preloadAt = time.Time{}
	}
	if x := s.preloading(); x != nil && !s.now.Before(s.preloadDeadline()) {
		s.loadFailed(x, keeperFailure(fmt.Errorf("timed out after %v", s.preloadTimeout)))
	}
}
