package link

import "time"

// slot is the wall-clock interval to which heartbeats and renewals are aligned. A wakeup costs an agent more than a
// message does, so nodes with synchronized clocks send in bursts. Nothing else depends on the clocks.
const slot = 50 * time.Millisecond

// untilSlot shortens a wait so that it ends on a multiple of slot.
func untilSlot(wait time.Duration) time.Duration {
	if wait < 2*slot {
		return wait
	}
	return wait - time.Duration(time.Now().Add(wait).UnixNano())%slot
}
