package simtest

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/internal/store/checkpoint"
	real "github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

const (
	killGrace = 2 * time.Second
	// freeTimeout and freeRecheck are how long and how often a keeper checks whether its GPUs are free.
	freeTimeout      = 10 * time.Second
	freeRecheck      = 100 * time.Millisecond
	finalReportDelay = 100 * time.Millisecond
)

// protocols maps each template to its runner protocol.
var protocols = map[string]string{"ddim": taskconfig.ProtocolGangd, "script": taskconfig.ProtocolNone}

// keeper simulates the process that owns a lane. It runs the real state machine, and simulates package keeper's
// handling of processes, streams and the blob store.
type keeper struct {
	client
	alloc   *allocation
	lane    gang.LaneID
	gpus    []int // the node's GPU index of each local rank
	cfg     lane.Config
	machine *real.Machine
	unsent  []*linkpb.KeeperReport // reports buffered while there is no stream
	armed   time.Time
	dead    bool

	ranks []*rank
	// run is the ranks' current run.
	run       *laneRun
	transfers []*transfer
	gated     []func() // writes that wait for contact with the leader
	// transferring is the run of the latest download or result upload. waitsForStore is true while that transfer
	// waits for the blob store.
	transferring  *linkpb.Run
	waitsForStore bool
	// ending is true once the lane's processes were ordered to exit. processesGone is true once they have exited, and
	// the state machine was notified.
	ending, processesGone bool
	frozen                bool
	// suspended is true while the keeper's own process is stopped. It handles the backlog when it continues.
	suspended bool
	backlog   []real.Event
	// preparedFor is the run that the lane was last prepared for. dirty is true from then until the lane is reset.
	preparedFor *linkpb.Run
	dirty       bool
	// failedMillis is when a rank of the current run first failed.
	failedMillis int64
}

func startKeeper(n *node, al *allocation) {
	order := al.job.order
	k := &keeper{alloc: al, lane: order.Lane, client: client{node: n, backoff: backoffMin}}
	for _, u := range order.UUIDs {
		g := slices.Index(n.uuids, u)
		k.gpus = append(k.gpus, g)
		k.cfg.GPUs = append(k.cfg.GPUs, lane.GPU{Index: g, UUID: u})
	}
	k.cfg.Lane = string(k.lane)
	k.cfg.AllocID = al.id
	k.cfg.NodeID = n.id
	k.cfg.JobID = al.job.id
	k.cfg.Processes = taskconfig.PerGPU
	k.cfg.Protocol = protocols[order.Template]
	k.cfg.KillGrace = killGrace
	k.cfg.ReadyTimeout = time.Minute
	if order.Template == "script" {
		k.cfg.KillGrace = cmp.Or(n.w.site.killGrace, killGrace)
	}
	if n.w.seed%4 == 1 && order.Template == "script" {
		k.cfg.Mounts = []lane.Mount{{Source: "/shared", Target: "/shared"}}
	}
	k.machine = real.New(k.cfg, n.w.now)
	k.alive = func() bool { return !k.dead && !k.suspended }
	k.opened = k.sendHello
	k.receive = k.handleOrder
	al.keeper = k
	n.keepers = append(n.keepers, k)
	k.w.logf("%s starts", k)
	k.w.recordKeeperState(k)
	k.arm()
	k.connect()
}

func (k *keeper) String() string {
	return fmt.Sprintf("keeper %s/%s on %s", k.lane, k.alloc.id, k.node)
}
func (k *keeper) at() place { return k.place }
func (k *keeper) whileAlive(do func()) func() {
	return func() {
		if !k.dead {
			do()
		}
	}
}

func (k *keeper) after(d time.Duration, do func()) { k.w.after(d, k.whileAlive(do)) }

// sendHello requests admission and resends the reports that the agent may have missed.
func (k *keeper) sendHello(st *stream) {
	hello := k.machine.Hello()
	hello.Resets = true
	hello.Protocol = link.Protocol
	hello.Lane = k.cfg.Lane
	hello.Allocation = k.cfg.AllocID
	hello.Address = k.node.id
	name := link.Keeper{Lane: k.lane, Allocation: k.alloc.id}
	report := &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Admit{Admit: hello}}
	k.sendToAgent(st, func() {
		st.keeper = name
		st.admitted = hello.State > linkpb.LaneState_LANE_STATE_NEW
		st.server.keepers[name] = st
		k.w.events++
		st.server.forward(link.KeeperReported{Keeper: name, Report: report})
	})
	unsent := k.unsent
	k.unsent = nil
	for _, r := range append(k.machine.Replay(), unsent...) {
		k.report(r)
	}
}

func (k *keeper) report(r *linkpb.KeeperReport) {
	st := k.stream
	if st == nil {
		k.unsent = append(k.unsent, r)
		return
	}
	k.sendToAgent(st, func() {
		k.w.events++
		st.server.forward(link.KeeperReported{Keeper: st.keeper, Report: r})
	})
}

// handleOrder processes an order from an agent.
func (k *keeper) handleOrder(o *linkpb.KeeperOrder) {
	if k.dead || k.redirected(o.GetLeader()) {
		return
	}
	k.handle(real.Ordered{Order: o})
}

// handle applies an event to the state machine and performs the resulting actions.
func (k *keeper) handle(e real.Event) {
	if k.dead {
		return
	}
	if k.suspended {
		k.backlog = append(k.backlog, e)
		return
	}
	if k.noProtocol() && real.IsStop(e) {
		e = real.Stopping{Cause: e} // the machine already knows of every exit
	}
	actions := k.machine.Apply(k.w.now, e)
	k.recordExit(actions)
	for _, a := range actions {
		if k.dead {
			return
		}
		k.perform(a)
	}
	k.w.recordKeeperState(k)
	k.arm()
	if gated := k.gated; len(gated) > 0 && k.writable() {
		k.gated = nil
		for _, write := range gated {
			write()
		}
	}
}

// arm schedules a tick for the state machine's next deadline.
func (k *keeper) arm() {
	by := k.machine.Deadline()
	if k.dead || by.IsZero() || !k.armed.IsZero() && !by.Before(k.armed) {
		return
	}
	k.armed = by
	k.after(by.Sub(k.w.now), func() {
		if !k.armed.Equal(by) {
			return
		}
		k.armed = time.Time{}
		if due := k.machine.Deadline(); !due.IsZero() && !k.w.now.Before(due) {
			k.w.events++
			k.handle(real.Tick{})
			return
		}
		k.arm()
	})
}

func (k *keeper) stop(why string) {
	k.handle(real.Stopped{ByNomad: true, Reason: why, Signal: syscall.SIGTERM, Grace: killGrace})
}

func (k *keeper) perform(a real.Action) {
	switch a := a.(type) {
	case real.Report:
		k.report(a.KeeperReport)
	case real.EmitTaskEvent:
		k.w.logf("%s: %s", k, a.Message)
	case real.Prepare:
		k.w.checkAdmitted(k)
		k.checkPrepare(a)
		k.awaitGPUs(k.w.now.Add(freeTimeout), func(err error) { k.prepared(err, a.Parking) })
	case real.Prefetch:
		awaitStore(k, a.Run, false, func() (checkpoint.Manifest, error) {
			if a.Run.GetResume() == "" && !k.w.blobs.down {
				return checkpoint.Manifest{}, nil // the run downloads inputs, but no checkpoint
			}
			m, _, err := k.w.blobs.fetch(a.Run.GetResume(), int(a.Run.GetWorld()))
			if err == nil && k.w.oneIn(k.w.faultRates.checkpointErrors) {
				err = k.w.blobs.misread()
			}
			return m, err
		}, func(_ checkpoint.Manifest, err error) { k.handle(real.Prefetched{Run: a.Run, Err: err}) })
	case real.DiscardPrefetch:
		k.transferring = nil
	case real.Dispatch:
		k.checkPrepared(a.Run)
		k.dispatch(a)
	case real.Store:
		k.store(a)
	case real.RequestCheckpoint:
		if k.run != nil {
			k.run.requestSave(a.Order)
		}
	case real.Upload:
		k.upload(a)
	case real.Commit:
		k.commit(a)
	case real.CancelUploads:
		k.cancelTransfers(a.Commits)
	case real.CancelRun:
		if k.run != nil {
			k.run.cancel()
		}
	case real.KillRun:
		k.afterSIGTERM(a.Grace, func() { k.killRun(real.RunKilled{Attempt: real.AttemptOf(a.Run)}) })
	case real.Pause:
		k.frozen = true
		k.w.counts["writers paused"]++
	case real.Resume:
		k.thaw()
	case real.Clear:
	case real.Reset:
		k.dirty = false
	case real.Terminate:
		k.end(a)
	case real.Finish:
		k.finish(a.Exit)
	default:
		if !k.performParking(a) {
			k.w.failf("%s cannot perform %T", k, a)
		}
	}
}

// awaitGPUs calls then once the lane's GPUs are free, or with an error at the deadline.
func (k *keeper) awaitGPUs(until time.Time, then func(error)) {
	if k.ending {
		return
	}
	for _, g := range k.gpus {
		if k.node.users[g] == nil && !k.node.defects.foreignUse[g] {
			continue
		}
		if k.w.now.After(until) {
			then(fmt.Errorf("%w: GPU %d is in use", real.ErrGPUsNotFree, g))
			return
		}
		k.w.counts["waits for GPUs in use"]++
		k.after(freeRecheck, func() { k.awaitGPUs(until, then) })
		return
	}
	then(nil)
}

// spawn starts the ranks, either as a long-lived runner or for one run.
func (k *keeper) spawn(attempt runner.Attempt) {
	for local, g := range k.gpus {
		k.node.users[g] = k
		k.ranks = append(k.ranks, &rank{keeper: k, local: local, gpu: g, attempt: attempt})
	}
}

// prepared reports the end of the lane's preparation to the state machine. It also starts a long-lived runner, which
// then loads its weights.
func (k *keeper) prepared(err error, parking bool) {
	if err == nil && !k.noProtocol() {
		k.spawn(runner.Attempt{})
	}
	k.handle(real.Prepared{Err: err})
	if k.w.site.templateFaults[k.alloc.job.order.Template] == templateNeverReady {
		return
	}
	if parking {
		k.acceptParking()
		return
	}
	load := k.w.between(20*time.Millisecond, 800*time.Millisecond)
	for _, r := range k.ranks {
		k.after(load+k.w.delay(), func() { r.sendToKeeper(runner.Ready{ModelDigest: "m"}) })
	}
}

// noProtocol reports whether the lane runs an ordinary program, which is started for each run.
func (k *keeper) noProtocol() bool { return k.cfg.Protocol == taskconfig.ProtocolNone }

// killRun kills the processes of a run, and notifies the state machine once none is left.
func (k *keeper) killRun(done real.RunKilled) {
	for _, r := range slices.Clone(k.ranks) {
		if !r.hung {
			r.remove()
		}
	}
	if len(k.ranks) > 0 {
		k.after(freeRecheck, func() { k.killRun(done) })
		return
	}
	k.after(k.w.delay(), func() { k.handle(done) })
}

// dispatch passes a run to the ranks, with the checkpoint to resume from.
func (k *keeper) dispatch(a real.Dispatch) {
	run := runner.Attempt{Gang: a.Run.GetGang(), Number: int(a.Run.GetAttempt())}
	start := func(from checkpoint.Manifest, at gangState, err error) {
		port := a.Run.GetMasterPort()
		reserved := uint32(0)
		if a.Run.GetMember() == 0 {
			k.w.lastPort++
			port = k.w.lastPort
			reserved = k.w.lastPort
		}
		if err == nil && !k.ending {
			k.w.checkStart(k, run)
			k.w.checkModel(k, a.Run)
			k.w.checkVolume(k, run)
			k.w.checkInputs(a.Run)
			k.w.checkResume(run, from.Step, at)
			k.markUnflushed(a.Run)
			k.run = k.w.join(k, a.Run, port, from.Step, at)
		}
		k.handle(real.Dispatched{Attempt: run, MasterPort: reserved, Err: err})
	}
	if k.noProtocol() {
		k.awaitGPUs(k.w.now.Add(freeTimeout), func(err error) {
			if err == nil {
				k.spawn(run)
			}
			start(checkpoint.Manifest{}, 0, err)
		})
		return
	}
	if a.Run.GetResume() == "" {
		k.after(k.w.delay(), func() { start(checkpoint.Manifest{}, 0, nil) })
		return
	}
	k.w.counts["resumed"]++
	type fetched struct {
		m checkpoint.Manifest
		s gangState
	}
	awaitStore(k, a.Run, false, func() (fetched, error) {
		m, s, err := k.w.blobs.fetch(a.Run.GetResume(), int(a.Run.GetWorld()))
		return fetched{m, s}, err
	}, func(f fetched, err error) { start(f.m, f.s, err) })
}

func (k *keeper) store(a real.Store) {
	run := runner.Attempt{Gang: a.Run.GetGang(), Number: int(a.Run.GetAttempt())}
	i := slices.IndexFunc(a.Results, func(r runner.Result) bool { return r.Path != "" })
	if i < 0 {
		k.after(k.w.delay(), func() {
			if k.noProtocol() {
				k.node.handOver(a.Run)
			}
			k.handle(real.Stored{Attempt: run, Uploading: k.noProtocol()})
		})
		return
	}
	sum := a.Results[i].Path
	awaitStore(k, a.Run, true, func() (*linkpb.Artifact, error) {
		if k.w.blobs.down {
			return nil, errStoreDown
		}
		k.w.checkWrite(k)
		return &linkpb.Artifact{Key: gang.ResultPrefix(gang.ID(run.Gang)) + sum, Sha256: sum, Bytes: 8}, nil
	}, func(made *linkpb.Artifact, err error) {
		k.handle(real.Stored{Attempt: run, Artifact: made, Err: err})
	})
}

// transfer is an upload to the blob store. If it is canceled, it returns an error but may still have taken effect. It
// also ends when its keeper dies.
type transfer struct {
	commit, finished bool
	finish           func(error)
}

var errTransferCanceled = errors.New("the transfer was canceled")

func (k *keeper) beginTransfer(commit bool, do func() (any, error), answer func(any, error)) {
	t := &transfer{commit: commit}
	finish := func(out any, err error) {
		if t.finished {
			return
		}
		t.finished = true
		k.transfers = slices.DeleteFunc(k.transfers, func(o *transfer) bool { return o == t })
		answer(out, err)
		k.reportIfEnded()
	}
	t.finish = func(err error) { finish(nil, err) }
	k.transfers = append(k.transfers, t)
	k.whenWritable(func() {
		call(k.w, k, atBlobs, func() (any, error) {
			if t.finished || k.dead {
				return nil, errTransferCanceled
			}
			k.w.checkWrite(k)
			return do()
		}, finish)
	})
}

func (k *keeper) cancelTransfers(commits bool) {
	for _, t := range slices.Clone(k.transfers) {
		if !t.commit || commits {
			k.after(k.w.delay(), func() { t.finish(errTransferCanceled) })
		}
	}
}

func (k *keeper) upload(a real.Upload) {
	at := checkpoint.Point{Gang: gang.ID(a.Run.GetGang()), Attempt: int(a.Run.GetAttempt()), Step: a.Shard.I}
	content := k.run.shard(a.Shard.I, a.Local)
	k.beginTransfer(false, func() (any, error) { return k.w.blobs.put(at, content) }, func(out any, err error) {
		e := real.Uploaded{Attempt: a.Shard.Attempt, Step: a.Shard.I, Local: a.Local, Err: err}
		if s, ok := out.(checkpoint.Shard); ok {
			e.Shard = &linkpb.Shard{Rank: uint32(s.Rank), Key: s.Key, Sha256: s.SHA256, Bytes: s.Bytes}
		}
		k.handle(e)
	})
}

func (k *keeper) commit(a real.Commit) {
	m, keep, err := a.Manifest()
	k.w.must(err)
	k.beginTransfer(true, func() (any, error) { return nil, k.w.blobs.commit(m, keep) }, func(_ any, err error) {
		k.handle(real.Committed{Attempt: runner.Attempt{Gang: a.Run.GetGang(), Number: int(a.Run.GetAttempt())}, Step: a.Order.GetStep(), Err: err})
	})
}

// end terminates the lane's processes. They exit on their own, or are killed after the grace period.
func (k *keeper) end(a real.Terminate) {
	first := !k.ending
	k.ending = true
	if k.run != nil {
		k.run.abort()
	}
	for _, r := range slices.Clone(k.ranks) {
		wait := k.w.delay()
		if a.Grace > 0 {
			wait = k.w.between(time.Millisecond, a.Grace/10)
		}
		if k.ignoresSIGTERM() {
			wait = max(wait, a.Grace)
		}
		k.after(wait, func() { r.exit(process.Exit{Code: 137, Signal: syscall.SIGKILL}, !first) })
	}
	k.after(2*time.Millisecond, k.reportIfEnded)
}

// reportIfEnded notifies the state machine, once, that the lane has no processes or transfers left.
func (k *keeper) reportIfEnded() {
	if !k.ending || len(k.ranks) > 0 || k.processesGone {
		return
	}
	if len(k.transfers) > 0 {
		k.cancelTransfers(true)
		return
	}
	k.processesGone = true
	k.handle(real.ProcessesGone{})
}

// finish ends the keeper after a delay for its final reports.
func (k *keeper) finish(exit lane.Exit) {
	wait := finalReportDelay
	if k.stream == nil {
		wait = time.Second
	}
	k.after(wait, func() {
		k.die()
		k.node.report(func() { k.w.nomad.taskEnded(k.alloc, exit.Code != 0, exit.Message) })
	})
}

// kill ends the keeper as SIGKILL does.
func (k *keeper) kill() {
	k.die()
	k.node.report(func() { k.w.nomad.taskEnded(k.alloc, true, "its keeper is gone") })
}

// die ends the keeper's process and its ranks.
func (k *keeper) die() {
	if k.dead {
		return
	}
	k.w.logf("%s ends", k)
	for _, r := range slices.Clone(k.ranks) {
		r.remove()
	}
	k.dead = true
	if k.stream != nil {
		k.close(k.stream)
	}
	k.node.keepers = slices.DeleteFunc(k.node.keepers, func(o *keeper) bool { return o == k })
	k.node.flushEndedLane(string(k.lane))
	if k.noProtocol() {
		k.node.resendHello()
	}
	k.w.recordKeeperState(k)
}
