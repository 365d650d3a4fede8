package modelset

import (
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/node/runner"
)

const (
	// maxPreloadTime limits a background load, unless ready_timeout is shorter.
	maxPreloadTime = 30 * time.Minute
	// PreloadPause is how long background loads pause after one did not fit or failed.
	// It doubles with each further failure of a model, up to maxPreloadDoublings times.
	PreloadPause        = 30 * time.Second
	maxPreloadDoublings = 6
)

// preloadBackoff records whether background loads are paused.
type preloadBackoff struct {
	until    time.Time // zero unless they are paused
	disabled bool      // the runner does not support them
}

func (b *preloadBackoff) allows() bool { return !b.disabled && b.until.IsZero() }

func (b *preloadBackoff) disable() { b.disabled = true }

func (b *preloadBackoff) pause(now time.Time, d time.Duration) {
	if until := now.Add(d); until.After(b.until) {
		b.until = until
	}
}

func (b *preloadBackoff) expire(now time.Time) {
	if !now.Before(b.until) {
		b.until = time.Time{}
	}
}

// Preload evicts the named models, and loads another in the background unless its Ref is empty.
// A lane loads one model at a time in the background.
func (s *Set) Preload(key Key, evict []string) {
	for _, m := range s.models.all {
		needed := s.switching.targets(m) || m.state == active && s.switching == nil
		if !needed && slices.Contains(evict, m.key.Ref) {
			m.unwanted = true
		}
	}
	s.evictUnwanted()

	if key.Ref == "" || s.preloading() != nil || !s.mayPreload() {
		return
	}
	held := s.models.first(func(m *model) bool { return m.key.Ref == key.Ref && !m.isUnloading() }) != nil
	switchingToIt := s.switching != nil && s.switching.Key.Ref == key.Ref
	if !held && !switchingToIt {
		s.models.open(key, true)
	}
}

func (s *Set) mayPreload() bool {
	direct := s.models.first(func(m *model) bool { return m.direct && !m.isUnloading() })
	return s.backoff.allows() && direct == nil
}

// preloading returns the unfinished background load that no switch waits for, or nil.
func (s *Set) preloading() *model {
	return s.models.first(func(m *model) bool {
		return m.background && m.state < parked && !m.unwanted && !s.switching.targets(m)
	})
}

func (s *Set) advancePreload() {
	m := s.preloading()
	if m == nil || m.state != opened || s.models.first((*model).isUnloading) != nil {
		return
	}
	available := min(s.models.freeBytes(), s.models.headroomBytes)
	if available >= s.estimatedBytes(m) && !s.models.isFull() && s.mayPreload() {
		s.models.load(m, available)
	} else {
		s.declinePreload(m)
	}
}

func (s *Set) abandonPreload() {
	if m := s.preloading(); m != nil && m.state == loading {
		s.models.evict(m)
	}
}

// declinePreload drops a model that does not fit. The pause keeps the leader from requesting it again immediately.
func (s *Set) declinePreload(m *model) {
	s.models.evict(m)
	s.backoff.pause(s.clock.Now(), PreloadPause)
}

func (s *Set) handlePreloadFailed(m *model, f Failure) {
	if f.Class == runner.ClassUnsupported {
		s.backoff.disable()
		return
	}
	entry := s.history.get(m.key)
	s.backoff.pause(s.clock.Now(), PreloadPause<<min(entry.failures, maxPreloadDoublings))
	entry.failures++
	s.history.put(entry)
	s.actions.Warn(fmt.Sprintf("Failed to load model %s in the background: %v", m.key.Ref, f))
}

func (s *Set) preloadDeadline() time.Time {
	if m := s.preloading(); m != nil {
		return m.since.Add(s.preloadTimeout)
	}
	return time.Time{}
}

func (s *Set) expirePreload() {
	now := s.clock.Now()
	s.backoff.expire(now)
	if m := s.preloading(); m != nil && !now.Before(s.preloadDeadline()) {
		s.handleLoadFailed(m, Failure{Err: fmt.Errorf("timed out after %v", s.preloadTimeout)})
	}
}
