package video

// Pinned counts the unfinished videos that use a version of a model's weights, or can fall back to it.
func (m *StateMachine) Pinned(digest string) (n int) {
	for _, v := range m.videos {
		r := &v.rec
		uses := len(r.Plan.Gang.Pins) > 0 && r.weights().Digest == digest
		mayUse := r.hasFallback() && r.Rollout.Fallback.Digest == digest
		if (uses || mayUse) && !r.State.Terminal() {
			n++
		}
	}
	return n
}
