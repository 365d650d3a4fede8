package modelset

// HandleMemorySample records how much more memory the lane can safely use. If that is negative, it evicts models before
// the kernel has to kill a rank.
func (s *Set) HandleMemorySample(headroomBytes int64) {
	s.models.setHeadroom(headroomBytes)
	if headroomBytes >= 0 {
		return
	}
	s.backoff.pause(s.clock.Now(), PreloadPause)
	freeBefore := s.models.freeBytes()
	relieved := func() bool { return s.models.expectedHeadroom() >= 0 }
	s.abandonPreload()
	s.evictParked(relieved)

	// During a load, the active model runs nothing, so it can be evicted too.
	target := s.models.first(func(m *model) bool { return m.state == loading && s.switching.targets(m) })
	current := s.models.firstInState(active)
	if current != nil && target != nil && !relieved() {
		s.models.evict(current)
	}
	if s.models.freeBytes() > freeBefore {
		s.actions.Warn("Evicted models from host RAM because the lane is near its memory limit: increase the task's memory, or decrease park_memory")
	}
}
