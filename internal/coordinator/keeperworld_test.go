package coordinator

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// simKeeper is the world's model of a keeper and its ranks.
type simKeeper struct {
	submission string
	resumed    bool
	maxRun     time.Duration // as of its last admission
	openedFor  *msg.StartRun

	lane      gang.LaneID
	job       string
	alloc     string
	node      *simNode
	uuids     []string
	state     msg.KeeperState
	run       msg.Run // its latest run
	worldSize int     // the run's world size
	firstRank int
	steps     int
	saving    simSaving
	replay    []msg.Input
	address   string
	term      gang.Sealed // the newest term whose orders it accepted
	// disconnected is true while the keeper's node is unreachable. The keeper keeps running.
	disconnected bool
	// hung is true while its processes do nothing and survive any kill.
	hung bool
}

// loadCrash is the message of a runner that world.failsToLoad selects.
const loadCrash = "a shard is missing"

func (k *simKeeper) rendezvousPort() int { return 1024 + int(crc32.ChecksumIEEE([]byte(k.lane))%60000) }

func (w *world) keepersInOrder() []*simKeeper {
	return slices.SortedFunc(maps.Values(w.keepers), func(a, b *simKeeper) int { return cmp.Compare(a.lane, b.lane) })
}

func recipient(a msg.Action) msg.Keeper {
	switch a := a.(type) {
	case msg.AdmitLane:
		return a.To
	case msg.RefuseLane:
		return a.To
	case msg.StartRun:
		return a.To
	case msg.SaveRun:
		return a.To
	case msg.CommitRun:
		return a.To
	case msg.CompleteRun:
		return a.To
	case msg.YieldRun:
		return a.To
	case msg.CancelRun:
		return a.To
	case msg.CloseLane:
		return a.To
	}
	panic(fmt.Sprintf("the keeper model does not handle %T", a))
}

// deliverOrder delivers an order to a keeper immediately. A keeper that is disconnected or gone misses it.
func (w *world) deliverOrder(a msg.Action) {
	to := recipient(a)
	lane := to.Lane
	k := w.keepers[lane]
	if k == nil || k.disconnected || k.id() != to || w.core.cfg.Fence.Before(k.term.Fence) {
		return
	}
	k.term = w.core.cfg.SealKey.Seal(w.core.cfg.Fence)
	switch a := a.(type) {
	case msg.AdmitLane:
		w.checkAdmission(k)
		if a.MaxRun != nil {
			k.maxRun = *a.MaxRun
		}
		k.resumed = k.resumed || a.Resume
		if k.state == msg.KeeperNew || k.state == msg.KeeperIdle && a.OpenedFor != nil && a.OpenedFor.Run != k.run {
			k.state = msg.KeeperLoading
			k.run = msg.Run{}
			k.openedFor = a.OpenedFor
		}
	case msg.StartRun:
		k.submission = a.Submission
		if !a.Prefetch {
			w.startRun(k, a)
		} else if !w.slowPrefetch {
			w.post(string(lane), msg.KeeperPrefetched{Keeper: k.id(), Run: a.Run})
		}
	case msg.SaveRun:
		w.handleSaveOrder(k, a)
	case msg.CommitRun:
		w.handleCommitOrder(k, a)
	case msg.CompleteRun:
		if k.state == msg.KeeperBusy && k.run == a.Run {
			w.succeed(k)
		}
	case msg.YieldRun:
		w.yieldRun(k, a)
	case msg.CancelRun:
		if k.hung {
			return
		}
		if k.state == msg.KeeperIdle && k.run == a.Run {
			w.post(string(lane), msg.KeeperRefused{Keeper: k.id(), Run: a.Run, Reason: "it has run that"})
			return
		}
		if k.state == msg.KeeperBusy {
			w.post(string(lane), msg.KeeperEnded{Keeper: k.id(), Run: k.run, Outcome: msg.OutcomeCancelled, Message: a.Reason})
		}
		w.endKeeper(k, msg.KeeperClosed{Keeper: k.id(), Reason: a.Reason})
	case msg.RefuseLane:
		w.closeKeeper(k, a.Reason)
	case msg.CloseLane:
		w.closeKeeper(k, a.Reason)
	}
}

func (w *world) closeKeeper(k *simKeeper, why string) {
	if !k.hung {
		w.endKeeper(k, msg.KeeperClosed{Keeper: k.id(), Reason: why})
	}
}

// checkAdmission checks that a keeper is only admitted once the lane's record names its allocation, and only if the
// lane is not closing.
func (w *world) checkAdmission(k *simKeeper) {
	value := w.kv[gang.LaneKey(k.node.id, k.lane)]
	l, err := gang.DecodeLane(gang.LaneKey(k.node.id, k.lane), value)
	if value == nil && w.restored && k.state == msg.KeeperBusy {
		return // an orphan may finish its run
	}
	if err != nil || l.Allocation != k.alloc || l.State == gang.LaneClosing || l.State == gang.LaneClosed {
		w.t.Fatalf("lane %s admits the allocation %s, and its record is %s\n%s", k.lane, k.alloc, value, w.traceTail())
	}
}

func (w *world) startRun(k *simKeeper, a msg.StartRun) {
	if (a.Member > 0) != (a.MasterPort > 0) {
		w.t.Fatalf("member %d was ordered to run with the master port %d\n%s", a.Member, a.MasterPort, w.traceTail())
	}
	if k.state == msg.KeeperBusy {
		if k.run != a.Run {
			w.t.Fatalf("lane %s was ordered to run %v while it runs %v\n%s", k.lane, a.Run, k.run, w.traceTail())
		}
		return
	}
	if k.state == msg.KeeperIdle && k.run == a.Run {
		for _, r := range k.replay {
			w.post(string(k.lane), r)
		}
		return
	}
	if k.state != msg.KeeperIdle {
		w.t.Fatalf("lane %s was ordered to run before it was ready (state %d)\n%s", k.lane, k.state, w.traceTail())
	}
	k.replay = nil
	k.state = msg.KeeperBusy
	k.run = a.Run
	k.worldSize = a.World
	k.firstRank = a.FirstRank
	w.resumeRun(k, a)
	if w.fixedSizeResume && a.Resume != nil && a.Resume.GPUs != a.World {
		w.counts["refused its size"] += btoi(a.Member == 0)
		w.post(string(k.lane), msg.KeeperError{Keeper: k.id(), Run: k.run, Rank: k.firstRank, Class: msg.ClassBadCheckpoint, Retryable: true, Message: "other ranks saved it"})
		k.state = msg.KeeperClosing
		return
	}
	accepted := msg.KeeperAccepted{Keeper: k.id(), Run: a.Run, MasterPort: 20000 + a.FirstRank, OrdinaryProgram: w.noProtocol}
	k.replay = append(k.replay, accepted)
	w.post(string(k.lane), accepted)
}

// endKeeper ends a keeper's processes, and queues its last report and Nomad's event.
func (w *world) endKeeper(k *simKeeper, last msg.Input) {
	delete(w.keepers, k.lane)
	if last != nil && !k.disconnected {
		w.post(string(k.lane), last)
		w.post(string(k.lane), msg.KeeperGone{Keeper: k.id()})
	}
	if j := w.jobs[k.job]; j != nil && j.alloc == k.alloc && !k.node.dead {
		j.ended = true
		w.post("nomad", msg.LaneJobChanged{Job: j.view(k.job)})
	}
}

// yieldRun ends a run and keeps the lane.
func (w *world) yieldRun(k *simKeeper, a msg.YieldRun) {
	switch {
	case k.hung:
	case k.state != msg.KeeperBusy || k.run != a.Run:
		w.post(string(k.lane), msg.KeeperRefused{Keeper: k.id(), Run: a.Run, Reason: "it does not run that"})
	default:
		k.state = msg.KeeperIdle
		k.replay = []msg.Input{msg.KeeperEnded{Keeper: k.id(), Run: k.run, Outcome: msg.OutcomeYielded, Message: a.Reason}}
		w.post(string(k.lane), k.replay[0])
	}
}

func (k *simKeeper) id() msg.Keeper { return msg.Keeper{Lane: k.lane, Allocation: k.alloc} }

func (w *world) reconnect(k *simKeeper) {
	k.saving.hold = false // the order to wait at a checkpoint came from an earlier term
	in := msg.KeeperAdmit{Keeper: k.id(), Address: k.address, State: k.state, Term: k.term, Protocol: gang.LinkProtocol, CanReset: !w.neverResets, WritesVolume: w.writesVolume, LocalHost: !w.onNFS}
	in.RendezvousPort = k.rendezvousPort()
	if k.state == msg.KeeperBusy || k.state == msg.KeeperIdle {
		in.Run = k.run
		in.Submission = k.submission
	}
	w.post(string(k.lane), in)
	for _, r := range k.replay {
		w.post(string(k.lane), r)
	}
}

// stopTask simulates the driver plugin when Nomad stops an allocation.
func (w *world) stopTask(k *simKeeper, why string) {
	if k.state == msg.KeeperBusy {
		w.post(string(k.lane), msg.KeeperEnded{Keeper: k.id(), Run: k.run, Outcome: msg.OutcomeTaskStopped, Message: why})
	}
	w.endKeeper(k, msg.KeeperClosed{Keeper: k.id(), Reason: why, ByNomad: true})
}

// work advances one keeper: it finishes loading, runs a step with its peers, or finishes its run.
func (w *world) work(k *simKeeper) {
	if k.hung {
		return
	}
	switch k.state {
	case msg.KeeperLoading:
		if w.failsToLoad != nil && w.failsToLoad(k) {
			w.post(string(k.lane), msg.KeeperClosed{Keeper: k.id(), Reason: loadCrash, NoProgram: w.reportsBadModel})
			return
		}
		k.state = msg.KeeperIdle
		if !k.disconnected {
			w.post(string(k.lane), msg.KeeperReady{Keeper: k.id()})
		}
	case msg.KeeperBusy:
		ranks := w.finished[k.run] // ranks that have finished do not block the all-reduce
		for _, o := range w.keepers {
			if o.run == k.run && o.state == msg.KeeperBusy && o.steps >= k.steps {
				ranks += len(o.uuids)
			}
		}
		if ranks < k.worldSize || k.steps > w.runSteps || k.isHeld() {
			return // the all-reduce waits for the others
		}
		k.steps++
		if k.steps <= w.runSteps {
			if !k.disconnected && !w.noProtocol {
				w.post(string(k.lane), msg.KeeperStep{Keeper: k.id(), Run: k.run, N: w.runSteps, RankStep: msg.RankStep{Rank: k.firstRank, I: k.steps}})
			}
			w.saveIfDue(k)
			return
		}
		w.succeed(k)
	}
}

func (w *world) succeed(k *simKeeper) {
	result := msg.KeeperResult{Keeper: k.id(), Run: k.run}
	if k.firstRank == 0 {
		result.Artifact = &gang.Artifact{Key: "artifacts/" + string(k.run.Gang), SHA256: string(k.run.Gang)}
	}
	ended := msg.KeeperEnded{Keeper: k.id(), Run: k.run, Outcome: msg.OutcomeSucceeded}
	k.replay = append(k.replay, result, ended)
	k.state = msg.KeeperIdle
	w.finished[k.run] += len(k.uuids)
	if !k.disconnected {
		w.post(string(k.lane), result)
		w.post(string(k.lane), ended)
	}
}

func (w *world) unhangAll() {
	for _, k := range w.keepersInOrder() {
		w.unhang(k)
	}
}

// unhang ends the processes of a hung keeper.
func (w *world) unhang(k *simKeeper) {
	if k.hung {
		k.hung = false
		w.endKeeper(k, msg.KeeperClosed{Keeper: k.id(), Reason: "its last process is gone"})
	}
}
