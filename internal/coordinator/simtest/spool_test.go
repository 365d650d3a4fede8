package simtest

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/delivery"
	real "github.com/gangd/gangd/plugins/driver/keeper/machine"
)

// spool holds the uploads and exit records of ordinary programs on a node's disk. It survives a crash.
type spool struct {
	uploads []*linkpb.PendingUpload
	exits   [gpusPerNode]*linkpb.RecordedExit // indexed by the lane's first GPU
}

// handOver takes the files of a program that has succeeded, and uploads them once it can.
func (n *node) handOver(run *linkpb.Run) {
	pending := &linkpb.PendingUpload{Gang: run.GetGang(), Attempt: run.GetAttempt()}
	ref := delivery.Ref{Gang: gang.ID(run.GetGang()), Attempt: int(run.GetAttempt()), Member: int(run.GetMember())}
	n.spool.uploads = append(n.spool.uploads, pending)
	var try func()
	try = func() {
		defer n.resendHello()
		if n.driver.exited || !n.reaches(atBlobs) || n.w.blobs.down {
			n.w.after(5*time.Second, try)
			return
		}
		n.w.events++
		n.w.counts["uploads by nodes"]++
		n.w.blobs.delivered = append(n.w.blobs.delivered, ref)
		n.spool.uploads = slices.DeleteFunc(n.spool.uploads, func(u *linkpb.PendingUpload) bool { return u == pending })
	}
	n.w.after(n.w.between(time.Millisecond, 2*time.Second), try)
	n.resendHello()
}

// recordExit writes the end of an ordinary program's run to the node's disk.
func (k *keeper) recordExit(actions []real.Action) {
	for _, a := range actions {
		report, _ := a.(real.Report)
		failed := report.GetError() != nil || report.GetRankExit() != nil
		if failed && k.failedMillis == 0 {
			k.failedMillis = k.w.now.UnixMilli()
		}
		if report.GetEnded() != nil && k.noProtocol() {
			k.node.spool.exits[k.gpus[0]] = &linkpb.RecordedExit{Lane: k.cfg.Lane, Allocation: k.cfg.AllocID, Reports: k.machine.Outcome(), FailedMillis: k.failedMillis}
			k.failedMillis = 0
		}
	}
}

// recordedExits returns the recorded exits of the lanes that are not live.
func (n *node) recordedExits() []*linkpb.RecordedExit {
	live := n.liveLanes().GetLanes()
	return slices.DeleteFunc(slices.Clone(n.spool.exits[:]), func(e *linkpb.RecordedExit) bool {
		return e == nil || slices.Contains(live, e.GetLane())
	})
}

// checkUploaded checks that a gang succeeds only once the nodes have uploaded the files of its attempt.
func (w *world) checkUploaded(m msg.Manifest) {
	ofAttempt := func(u *linkpb.PendingUpload) bool {
		return gang.ID(u.GetGang()) == m.Gang && int(u.GetAttempt()) == m.Attempt
	}
	for _, n := range w.nodes {
		if slices.ContainsFunc(n.spool.uploads, ofAttempt) && !w.rolledBack.gangs[m.Gang] {
			w.failf("gang %s is published while %s still has its files", m.Gang, n)
		}
	}
}
