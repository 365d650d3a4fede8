package link

import "time"

// sendSlot is the wall-clock interval to which heartbeats and renewals are aligned, so that nodes with synchronized
// clocks send in bursts. That is cheaper, because a wakeup costs an agent more than a message does. Nothing else
// depends on the clocks.
const sendSlot = 50 * time.Millisecond

// untilSlot shortens a wait so that it ends on a multiple of sendSlot.
func untilSlot(wait time.Duration) time.Duration {
	if wait < 2*sendSlot {
		return wait
	}
	return wait - time.Duration(time.Now().Add(wait).UnixNano())%sendSlot
}
