package lanes

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
)

// TrackRefusal remembers that a runner refused a run. A runner may exit just after such a refusal, when its lane
// already has the next gang, and that gang must not be blamed. The refusal is dropped once the lane completes a step
// of another run, or ends another run.
func (p *Pool) TrackRefusal(l *Lane, in msg.KeeperReport) {
	switch in := in.(type) {
	case msg.KeeperError:
		if in.Refusal {
			l.refusedRun = in.Run
		}
	case msg.KeeperStep:
		if in.Run != l.refusedRun {
			l.refusedRun = msg.Run{}
		}
	case msg.KeeperEnded:
		if in.Run != l.refusedRun {
			l.refusedRun = msg.Run{}
		}
	}
}

// TakeRefusal reports whether the lane has just refused a run other than the given one. If so, it clears the refusal.
func (p *Pool) TakeRefusal(l *Lane, run msg.Run) bool {
	if l.refusedRun == (msg.Run{}) || l.refusedRun == run {
		return false
	}
	l.refusedRun = msg.Run{}
	return true
}

// ObserveClocks records the throttle reasons of one of the lane's GPUs.
func (p *Pool) ObserveClocks(l *Lane, in msg.KeeperClocks) {
	if !slices.Contains(l.rec.UUIDs, in.GPU) {
		return
	}
	if l.throttleReasons == nil {
		l.throttleReasons = make(map[string][]string)
	}
	l.throttleReasons[in.GPU] = in.HeldBy
}

// UnresponsiveGPU is the first GPU of a lane for which NVML times out.
type UnresponsiveGPU struct {
	Index int
	// Since is when this leader learned that the lane has such a GPU.
	Since time.Time
}

// ObserveUnresponsive applies a host's inventory to its lanes.
func (p *Pool) ObserveUnresponsive(gpus []msg.GPUView) {
	uuids := make([]string, len(gpus))
	for i, gpu := range gpus {
		uuids[i] = gpu.UUID
	}
	for _, l := range p.Holding(uuids) {
		at := slices.IndexFunc(gpus, func(gpu msg.GPUView) bool { return gpu.Unresponsive && slices.Contains(l.rec.UUIDs, gpu.UUID) })
		if at < 0 {
			l.unresponsive = UnresponsiveGPU{}
		} else {
			l.unresponsive = UnresponsiveGPU{Index: gpus[at].Index, Since: cmp.Or(l.unresponsive.Since, p.step.Now())}
		}
	}
}

// StoreWait is a member's wait for the blob store. It is not stored, because the keeper reports it again to a new leader.
type StoreWait struct {
	cause  string // empty unless the member is currently waiting
	Since  time.Time
	Result bool // the ranks have finished, and the member waits to store its result; stays set after the wait
	locked bool
}

func (l *Lane) WaitsForStore() bool { return l.storeWait.cause != "" && l.stage < Done }

// ObserveStoreWait applies a keeper's report, and reports whether a new wait has started.
func (p *Pool) ObserveStoreWait(l *Lane, in msg.KeeperStoreWait) (began bool) {
	began = in.Err != "" && l.storeWait.cause == ""
	if began {
		l.storeWait.Since = p.step.Now()
		l.storeWait.locked = in.Locked
	}
	l.storeWait.cause = step.Elide(in.Err, step.MaxCause)
	l.storeWait.Result = in.Result
	return began
}

// DescribeStoreWait returns a sentence that says what the member is waiting for, and why.
func (l *Lane) DescribeStoreWait(nodeName func(string) string) string {
	goal := "download its inputs or checkpoint from the blob store"
	if l.storeWait.Result && l.storeWait.locked {
		goal = "flush its writes to shared storage"
	} else if l.storeWait.Result {
		goal = "upload its result to the blob store"
	} else if l.storeWait.locked {
		goal = "use its checkpoint_dir"
	}
	return fmt.Sprintf("member %d on %s is waiting to %s: %s", l.rec.Member, nodeName(l.rec.Node), goal, l.storeWait.cause)
}
