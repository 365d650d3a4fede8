package link

import "time"

// slot is the grid, on the wall clock, of heartbeats and renewals. Waking up costs an agent more than
// a message does, so nodes with synchronized clocks send in bursts. Nothing else depends on the clocks.
const slot = 50 * time.Millisecond

// untilSlot shortens a wait so that it ends on the grid.
func untilSlot(wait time.Duration) time.Duration {
	if wait < 2*slot {
		return wait
	}
	return wait - time.Duration(time.Now().Add(wait).UnixNano())%slot
}
