package nodes

import (
	"reflect"
	"time"
)

// BackOff keeps new lanes off a node for a while.
func (r *Registry) BackOff(id string, pause time.Duration, why string) {
	if n := r.nodes[id]; n != nil {
		n.noRoomUntil, n.noRoomWhy = r.hooks.Now().Add(pause), why
		r.noRoom[id] = n
		r.tell(n)
	}
}

// nomadIsBack: it lists its nodes, and so can be reached. What it had no room for, or
// did not answer, may be another matter now.
func (r *Registry) nomadIsBack() {
	for _, id := range sortedIDs(r.noRoom) {
		r.roomAgain(r.noRoom[id])
	}
}

// EndBackoff is called when Nomad placed a lane on a node after all, or one has ended there. It was
// only late to count GPUs as free.
func (r *Registry) EndBackoff(id string) {
	if n := r.noRoom[id]; n != nil {
		r.roomAgain(n)
	}
}

// roomAgain ends that.
func (r *Registry) roomAgain(n *node) {
	n.noRoomUntil, n.noRoomWhy = time.Time{}, ""
	delete(r.noRoom, n.view.ID)
	r.tell(n)
}

// mayHaveRoom reports whether a node on which Nomad found no room may have it
// now: other jobs hold less there, or something else has changed.
func mayHaveRoom(before, now View) bool {
	if now.Foreign.CPUMHz < before.Foreign.CPUMHz || now.Foreign.MemoryMiB < before.Foreign.MemoryMiB || len(now.HeldBy) < len(before.HeldBy) {
		return true
	}
	before.Foreign, before.HeldBy = now.Foreign, now.HeldBy
	return !reflect.DeepEqual(before, now)
}

// ExpireBackoffs lets nodes have lanes again on which Nomad found no room.
func (r *Registry) ExpireBackoffs() {
	for _, id := range sortedIDs(r.noRoom) {
		if n := r.noRoom[id]; !r.hooks.Now().Before(n.noRoomUntil) {
			r.roomAgain(n)
		}
	}
}
