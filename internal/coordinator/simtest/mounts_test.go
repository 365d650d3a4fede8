package simtest

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// flushPoll is as in package task.
const flushPoll = 5 * time.Second

// unflushed reports whether the driver plugin lists the lane as live until its writes are flushed.
func (k *keeper) unflushed() bool { return slices.Contains(k.node.unflushedLanes, string(k.lane)) }

// markUnflushed precedes a run.
func (k *keeper) markUnflushed(run *linkpb.Run) {
	if run.GetFlushAfterClose() && !k.unflushed() {
		k.node.unflushedLanes = append(k.node.unflushedLanes, string(k.lane))
	}
}

// flushEndedLane has the driver plugin flush what a keeper has left.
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
		n.helloAgain()
	})
}

func (n *node) clearUnflushed(lane string) {
	n.unflushedLanes = slices.DeleteFunc(n.unflushedLanes, func(id string) bool { return id == lane })
}
