package simtest

import (
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	real "github.com/gangd/gangd/plugins/driver/keeper/machine"
)

// These are as in the packages keeper and task.
const (
	flushWait = 2 * time.Second
	flushPoll = 5 * time.Second
)

// Keepers of release 0.4 send these fields, which link.proto now reserves.
const (
	admitLocalVolumes protowire.Number = 360
	admitHostMounts   protowire.Number = 362
	closedUnflushed   protowire.Number = 360
)

// fileServerState is what a node sees of its network mounts.
type fileServerState int

const (
	fileServerUp fileServerState = iota
	// unusedMountHangs means that a mount without any cached writes does not respond.
	unusedMountHangs
	// flushHangs means that the node has cached writes, and cannot reach their file server.
	flushHangs
)

// flushesHostMounts reports whether the node has network mounts and runs release 0.4. Its keepers report the
// host's own mounts, and flush them for every gang. Half of the simulations are in the middle of an upgrade.
func (n *node) flushesHostMounts() bool {
	return n.w.site.networkMounts && !n.released && (n.w.seed/4%2 == 0 || n.number%2 == 0)
}

// describeMounts completes a keeper's request for admission. Every volume is on the file server.
func (k *keeper) describeMounts(hello *linkpb.Admit) {
	if !k.flushesHostMounts() {
		return
	}
	k.setField(hello, admitHostMounts)
	if len(k.cfg.Mounts) == 0 {
		k.setField(hello, admitLocalVolumes)
	}
}

// describeFlush completes the report that a lane has closed.
func (k *keeper) describeFlush(report *linkpb.KeeperReport) {
	if closed := report.GetClosed(); closed != nil && k.flushesHostMounts() && k.unflushed() {
		k.setField(closed, closedUnflushed)
	}
}

// setField sets a boolean field by its number, as if it had arrived on the wire.
func (k *keeper) setField(m proto.Message, field protowire.Number) {
	wire := protowire.AppendVarint(protowire.AppendTag(nil, field, protowire.VarintType), 1)
	k.w.must(proto.UnmarshalOptions{Merge: true}.Unmarshal(wire, m))
}

// unflushed reports whether the driver plugin lists the lane as live until its writes are flushed.
func (k *keeper) unflushed() bool { return slices.Contains(k.node.unflushedLanes, string(k.lane)) }

// markUnflushed precedes a run.
func (k *keeper) markUnflushed(run *linkpb.Run) {
	if (k.flushesHostMounts() || run.GetFlushAfterClose()) && !k.unflushed() {
		k.node.unflushedLanes = append(k.node.unflushedLanes, string(k.lane))
	}
}

// flushDelayed reports whether the keeper flushes, and that takes longer than flushWait.
func (k *keeper) flushDelayed() bool {
	return k.flushesHostMounts() && k.unflushed() && k.node.defects.fileServer != fileServerUp
}

// flushClosing follows the end of a lane's processes. A keeper of release 0.4 then flushes, for at most flushWait.
func (k *keeper) flushClosing(done func()) {
	if k.flushDelayed() {
		k.after(flushWait, done)
		return
	}
	if k.flushesHostMounts() {
		k.node.clearUnflushed(string(k.lane))
	}
	done()
}

// flushFinished follows a successful run. A keeper of release 0.4 then flushes, for as long as that takes.
func (k *keeper) flushFinished(run *linkpb.Run, done func()) {
	if !k.flushDelayed() {
		done()
		return
	}
	var poll func()
	poll = func() {
		switch {
		case k.ending:
		case k.node.defects.fileServer == flushHangs:
			k.after(flushPoll, poll)
		default:
			k.handle(real.StoreWaiting{Run: run, Result: true, Locked: true})
			done()
		}
	}
	k.after(flushWait, func() {
		k.handle(real.StoreWaiting{Run: run, Result: true, Locked: true, Err: errors.New("the file server is slow or unreachable")})
		poll()
	})
}

// flushEndedLane has the driver plugin flush what a keeper has left.
func (n *node) flushEndedLane(lane string) {
	if !slices.Contains(n.unflushedLanes, lane) {
		return
	}
	n.w.after(flushPoll, func() {
		if n.driver.exited || n.defects.fileServer == flushHangs {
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
