package simtest

import (
	"cmp"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	real "github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/process"
)

// gangState is the joint result of a gang's ranks so far. It depends only on the gang and the number of completed
// steps, not on any faults.
type gangState uint64

func (s gangState) after(step int) gangState {
	x := uint64(s) + 0x9e3779b97f4a7c15*uint64(step+1)
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return gangState(x ^ x>>31)
}

func (s gangState) sum() string { return fmt.Sprintf("%064x", uint64(s)) }

// startOf returns a gang's initial state.
func startOf(id string) gangState {
	s := gangState(len(id))
	for i := range len(id) {
		s = s.after(int(id[i]))
	}
	return s
}

// resultOf returns a gang's correct state after the given number of steps.
func resultOf(id string, steps int) gangState {
	s := startOf(id)
	for i := range steps {
		s = s.after(i)
	}
	return s
}

// rank is a process of a lane, on one GPU.
type rank struct {
	*keeper
	local, gpu int
	// hung is true while the process does nothing and survives any kill.
	hung bool
	// attempt is the run that the process was started for. It is zero for a long-lived runner.
	attempt runner.Attempt
	models  rankModels
}

func (r *rank) isAlive() bool { return slices.Contains(r.ranks, r) }

// sendToKeeper sends a message to the keeper.
func (r *rank) sendToKeeper(m runner.Message) {
	if r.isAlive() && !r.hung {
		r.handle(real.RankMessage{Local: r.local, Message: m})
	}
}

// exit ends the process.
func (r *rank) exit(how process.Exit, beforeStop bool) {
	if !r.isAlive() || r.hung {
		return
	}
	r.remove()
	r.handle(real.Exited{Local: r.local, Exit: how, BeforeStop: beforeStop, Attempt: r.attempt})
	r.reportIfEnded()
}

// remove removes the process from its lane. A hung process keeps its GPU.
func (r *rank) remove() {
	r.ranks = slices.DeleteFunc(r.ranks, func(o *rank) bool { return o == r })
	if !r.hung {
		r.free()
	}
	if r.run != nil {
		r.run.rankLost()
	}
}

// unblock ends the system call in which the process hangs. A kill takes effect then.
func (r *rank) unblock() {
	r.hung = false
	if !r.isAlive() {
		r.free()
	}
	r.exit(process.Exit{Code: 137, Signal: syscall.SIGKILL}, true)
}

func (r *rank) free() {
	if r.node.users[r.gpu] == r.keeper {
		r.node.users[r.gpu] = nil
	}
}

// computation is one attempt of a gang across all its nodes. A step completes when all ranks complete it.
type computation struct {
	w          *world
	run        runner.Attempt
	world      int
	steps      int
	noProtocol bool
	stepTime   time.Duration
	laneRuns   []*laneRun
	from       int // the step at which it started
	states     []gangState
	busy       bool
	lost       bool // a rank is gone, which the others may have noticed
	corruption corruption
	bug        bug
}

// corruption makes one rank miscompute one step. That rank's state is wrong after the step, and all ranks' states
// after the next.
type corruption struct {
	step, rank int
	// reportGaps is the value of computation.reportGaps before the corruption.
	reportGaps int
}

// laneRun is one lane's part of a computation.
type laneRun struct {
	*computation
	keeper    *keeper
	firstRank int
	ranks     []*rank
	done      int
	// saveAt is the step at which the ranks must save, and hold makes them wait there. lastSaved is the step that
	// they saved last.
	saveAt, lastSaved int
	hold              bool
	over              bool
}

// join adds a lane's ranks to the computation whose member 0 listens on port.
func (w *world) join(k *keeper, run *linkpb.Run, port uint32, from int, at gangState) *laneRun {
	name := runner.Attempt{Gang: run.GetGang(), Number: int(run.GetAttempt())}
	c := w.ports[port]
	if c == nil {
		c = &computation{w: w, run: name, world: int(run.GetWorld()), from: from, noProtocol: k.noProtocol(), states: []gangState{at}, stepTime: w.between(20*time.Millisecond, 200*time.Millisecond)}
		if _, err := fmt.Sscanf(string(run.GetParams()), `{"steps":%d`, &c.steps); err != nil {
			w.failf("%v has the parameters %s: %v", name, run.GetParams(), err)
		}
		c.stepTime = cmp.Or(w.site.stepTime, c.stepTime)
		c.bug = bug(jsonField(run.GetParams(), "bug"))
		if from == 0 {
			c.states[0] = startOf(name.Gang)
		}
		w.ports[port] = c
		w.running[name] = c
		w.latestAttempt[name.Gang] = c
	}
	if c.from != from || c.world != int(run.GetWorld()) {
		w.failf("members of %v resume from the steps %d and %d, of %d and %d ranks", name, c.from, from, c.world, run.GetWorld())
	}
	lr := &laneRun{computation: c, keeper: k, firstRank: int(run.GetFirstRank()), ranks: slices.Clone(k.ranks), done: from}
	c.laneRuns = append(c.laneRuns, lr)
	w.after(w.delay(), c.advance)
	return lr
}

func (c *computation) stateAt(step int) gangState { return c.states[step-c.from] }

// shard returns what a rank saves after a step.
func (lr *laneRun) shard(step, local int) shardData {
	p := shardData{lr.stateAt(step), lr.firstRank + local}
	if lr.corrupts(step, p.rank) {
		p.state++
	}
	return p
}

func (c *computation) corrupts(step, rank int) bool {
	return c.corruption.step == step && c.corruption.rank == rank && step > 0
}

// reportGaps counts the events that may have kept a leader from receiving a step report: failovers and broken keeper streams.
func (c *computation) reportGaps() int {
	n := c.w.terms
	for _, lr := range c.laneRuns {
		n += lr.keeper.disconnects
	}
	return n
}

// leaderReceivesAll reports whether all ranks are connected to the real leader, and not to a deposed one that has yet
// to notice.
func (c *computation) leaderReceivesAll() bool {
	return !slices.ContainsFunc(c.laneRuns, func(lr *laneRun) bool {
		st := lr.keeper.stream
		return st == nil || st.server.session == "" || st.server.session != c.w.store.holder()
	})
}

// canStep reports whether all ranks are present and can run the next step.
func (c *computation) canStep() bool {
	ranks := 0
	for _, lr := range c.laneRuns {
		if lr.over || lr.keeper.frozen || len(lr.keeper.ranks) < len(lr.ranks) || lr.done != c.from+len(c.states)-1 || lr.hold && lr.saveAt == lr.done {
			return false
		}
		for _, r := range lr.ranks {
			if r.hung {
				return false
			}
		}
		ranks += len(lr.ranks)
	}
	return ranks == c.world
}

// advance runs the next step if all ranks can.
func (c *computation) advance() {
	if c.busy || !c.canStep() {
		return
	}
	c.busy = true
	last := c.from + len(c.states) - 1
	c.w.after(c.stepTime, func() {
		c.busy = false
		if !c.canStep() {
			return
		}
		if last == c.steps {
			c.finish()
			return
		}
		next := c.states[last-c.from].after(last)
		if c.corruption.step == last && last > 0 {
			next++
		}
		c.states = append(c.states, next)
		for _, lr := range c.laneRuns {
			c.w.after(c.w.delay(), func() { lr.complete(last + 1) })
		}
	})
}

// complete reports a step, and saves it if a checkpoint was requested.
func (lr *laneRun) complete(step int) {
	if lr.over || lr.keeper.dead {
		return
	}
	if lr.failsAt(step) {
		return
	}
	lr.done = step
	for i, r := range lr.ranks {
		if r.attempt == (runner.Attempt{}) { // otherwise it is an ordinary program
			r.sendToKeeper(runner.Step{Attempt: lr.run, I: step, N: lr.steps, Millis: float64(lr.stepTime.Milliseconds()), CRC: uint32(lr.shard(step, i).state), Finite: lr.finite(step, r)})
		}
	}
	if lr.noProtocol && step%10 == 0 { // the program prints its progress
		lr.keeper.handle(real.Active{Attempt: lr.run, LastLine: fmt.Sprint("step ", step)})
	}
	if lr.saveAt == step {
		lr.lastSaved = step
		for _, r := range lr.ranks {
			saved := runner.Checkpoint{Attempt: lr.run, I: step, Path: "shard", SHA256: "-", Bytes: 8}
			if lr.w.oneIn(lr.w.faultRates.checkpointErrors) { // its disk is full
				lr.w.counts["shards not written"]++
				saved = runner.Checkpoint{Attempt: lr.run, I: step}
			}
			lr.keeper.after(lr.w.delay(), func() { r.sendToKeeper(saved) })
		}
	}
	lr.advance()
}

// requestSave handles an order to save a checkpoint.
func (lr *laneRun) requestSave(o runner.CheckpointOrder) {
	if lr.over || o.Attempt != lr.run {
		return
	}
	if o.AtStep <= lr.done && o.AtStep != lr.lastSaved {
		for _, r := range lr.ranks {
			lr.keeper.after(lr.w.delay(), func() { r.sendToKeeper(runner.Checkpoint{Attempt: lr.run, I: lr.done}) })
		}
	}
	lr.saveAt = o.AtStep
	lr.hold = o.Hold
	lr.w.after(lr.w.delay(), lr.advance)
}

// finish makes all ranks report their results.
func (c *computation) finish() {
	for _, lr := range c.laneRuns {
		lr.over = true
		for i, r := range lr.ranks {
			result := runner.Result{Attempt: c.run}
			wait := c.w.delay()
			if lr.firstRank+i == 0 {
				result.Path = c.states[c.steps-c.from].sum()
				wait += c.w.between(0, 300*time.Millisecond) // rank 0 decodes the output
			}
			lr.keeper.after(wait, func() {
				if r.attempt != (runner.Attempt{}) {
					r.exit(process.Exit{}, true)
					return
				}
				r.sendToKeeper(result)
			})
		}
	}
}

// cancel makes the ranks end the run.
func (lr *laneRun) cancel() {
	if lr.over {
		return
	}
	lr.abort()
	for _, r := range lr.ranks {
		lr.keeper.after(lr.w.delay(), func() {
			r.sendToKeeper(runner.Failure{Attempt: lr.run, Error: runner.Error{Class: runner.ClassCancelled}})
		})
	}
}

func (lr *laneRun) abort() {
	lr.over = true
	lr.rankLost()
}

// rankLost handles the loss of a rank. The other lanes' ranks notice after a delay.
func (c *computation) rankLost() {
	if c.lost {
		return
	}
	c.lost = true
	for _, lr := range c.laneRuns {
		if lr.over || len(lr.keeper.ranks) < len(lr.ranks) {
			continue
		}
		r := lr.ranks[c.w.rng.IntN(len(lr.ranks))]
		lr.keeper.after(c.w.between(time.Millisecond, 200*time.Millisecond), func() {
			if !lr.over && r.attempt != (runner.Attempt{}) {
				r.exit(process.Exit{Code: 1}, true)
			} else if !lr.over {
				r.sendToKeeper(runner.Failure{Attempt: c.run, Error: runner.Error{Class: runner.ClassPeerLost, Retryable: true, Message: "a rank is gone"}})
			}
		})
	}
}
