package simtest

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// flushPoll mirrors the interval in package task.
const flushPoll = 5 * time.Second

// unflushed reports whether the driver plugin lists the lane as live until its writes are flushed.
func (k *keeper) unflushed() bool { return slices.Contains(k.node.unflushedLanes, string(k.lane)) }

// markUnflushed records, before a run starts, that the lane's writes will need a flush.
func (k *keeper) markUnflushed(run *linkpb.Run) {
	if run.GetFlushAfterClose() && !k.unflushed() {
		k.node.unflushedLanes = append(k.node.unflushedLanes, string(k.lane))
	}
}

// flushEndedLane makes the driver plugin flush the writes of a keeper that has ended.
func (n *node) flushEndedLane(lane string) {
	if !slices.Contains(n.unflushedLanes, lane) {
		return
	}
	n.w.after(flushPoll, func() {
		if n.driver.exited || n.defects.flushHangs {
			n.flushEndedLane(lane)
			return
		}
		n.clearUnflushed(lane)
		n.resendHello()
	})
}

func (n *node) clearUnflushed(lane string) {
	n.unflushedLanes = slices.DeleteFunc(n.unflushedLanes, func(id string) bool { return id == lane })
}
