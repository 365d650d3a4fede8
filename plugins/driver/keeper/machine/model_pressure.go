package machine

import "time"

// freeingTime is how long an eviction is trusted to free memory. After that, others are evicted in its place.
const freeingTime = 5 * time.Second

// expectedHeadroom is the headroom once the recent evictions have ended.
func (s *modelSet) expectedHeadroom() int64 {
	return s.headroom + s.sum(func(x *model) int64 {
		if x.leaving() && s.now.Sub(x.since) < freeingTime {
			return x.bytes
		}
		return 0
	})
}

// sampled gives up models before the kernel has to kill a rank.
func (s *modelSet) sampled(e MemorySampled) {
	if s.headroom = e.HeadroomBytes; s.headroom >= 0 {
		return
	}
	s.pausePreloads(preloadPause)
	before := s.freeBytes()
	s.abandonPreload()
	s.evictParked(func() bool { return s.expectedHeadroom() >= 0 })
	// During a load the active model runs nothing, so it can go too.
	loading := s.first(func(x *model) bool { return x.state == modelLoading && s.isTarget(x) })
	if active := s.in(modelActive); active != nil && loading != nil && s.expectedHeadroom() < 0 {
		s.evict(active)
	}
	if s.freeBytes() > before {
		s.do(Tell{Message: "Evicted models from host RAM because the lane is near its memory limit: increase the task's memory, or decrease park_memory"})
	}
}
