package video

// Pinned counts the unfinished videos that were accepted with a version of a model's weights.
func (m *StateMachine) Pinned(digest string) (n int) {
	for _, v := range m.videos {
		if pins := v.rec.Plan.Gang.Pins; len(pins) > 0 && pins[0].Digest == digest && !v.rec.State.Terminal() {
			n++
		}
	}
	return n
}
