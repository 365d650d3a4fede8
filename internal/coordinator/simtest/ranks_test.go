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

// state is what all ranks of a gang have computed together. It follows from the gang and
// the steps that were done, whatever befell them.
type state uint64

func (s state) after(step int) state {
	x := uint64(s) + 0x9e3779b97f4a7c15*uint64(step+1)
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return state(x ^ x>>31)
}

func (s state) sum() string { return fmt.Sprintf("%064x", uint64(s)) }

// startOf is the state with which a gang begins.
func startOf(id string) state {
	s := state(len(id))
	for i := range len(id) {
		s = s.after(int(id[i]))
	}
	return s
}

// resultOf is what a gang comes to.
func resultOf(id string, steps int) state {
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
	// hung processes do nothing, and outlive any kill.
	hung bool
	// of is the run that it was started for, where it does not stay.
	of     runner.Attempt
	models rankModels
}

func (r *rank) lives() bool { return slices.Contains(r.ranks, r) }

// say tells the keeper something.
func (r *rank) say(m runner.Message) {
	if r.lives() && !r.hung {
		r.handle(real.Said{Local: r.local, Message: m})
	}
}

// exit ends the process.
func (r *rank) exit(how process.Exit, unasked bool) {
	if !r.lives() || r.hung {
		return
	}
	r.leave()
	r.handle(real.Exited{Local: r.local, Exit: how, Unasked: unasked, Of: r.of})
	r.ended()
}

// leave takes the process out of its lane. One that hangs keeps its GPU.
func (r *rank) leave() {
	r.ranks = slices.DeleteFunc(r.ranks, func(o *rank) bool { return o == r })
	if !r.hung {
		r.free()
	}
	if r.run != nil {
		r.run.broke()
	}
}

// unblock ends the system call in which the process hangs. A kill takes effect then.
func (r *rank) unblock() {
	r.hung = false
	if !r.lives() {
		r.free()
	}
	r.exit(process.Exit{Code: 137, Signal: syscall.SIGKILL}, true)
}

func (r *rank) free() {
	if r.node.users[r.gpu] == r.keeper {
		r.node.users[r.gpu] = nil
	}
}

// computation is one attempt of a gang, over all nodes: a step is done when all ranks do it.
type computation struct {
	w      *world
	run    runner.Attempt
	world  int
	steps  int
	mute   bool
	pace   time.Duration
	shares []*share
	from   int // the step that it began with
	states []state
	busy   bool
	lost   bool // a rank is gone, which the others may have noticed
	lie    lie
	bug    bug
}

// lie is a rank that computes wrongly in one step: what it has then is wrong, and with the
// next step what all have.
type lie struct {
	step, rank int
	// unheard is what computation.unheard was before.
	unheard int
}

// share is the part that a lane's ranks have in a computation.
type share struct {
	*computation
	keeper *keeper
	first  int
	ranks  []*rank
	done   int
	// asked is the step at which they are to save, hold that they are to wait there;
	// taken is the one that they saved last.
	asked, taken int
	hold         bool
	over         bool
}

// join has the ranks of a lane take part in a run: that of which member 0 is at the port.
func (w *world) join(k *keeper, run *linkpb.Run, port uint32, from int, at state) *share {
	name := runner.Attempt{Gang: run.GetGang(), Number: int(run.GetAttempt())}
	c := w.ports[port]
	if c == nil {
		c = &computation{w: w, run: name, world: int(run.GetWorld()), from: from, mute: k.mute(), states: []state{at}, pace: w.between(20*time.Millisecond, 200*time.Millisecond)}
		if _, err := fmt.Sscanf(string(run.GetParams()), `{"steps":%d`, &c.steps); err != nil {
			w.broken("%v has the parameters %s: %v", name, run.GetParams(), err)
		}
		c.pace = cmp.Or(w.site.stepTime, c.pace)
		c.bug = bug(field(run.GetParams(), "bug"))
		if from == 0 {
			c.states[0] = startOf(name.Gang)
		}
		w.ports[port] = c
		w.running[name] = c
		w.known[name.Gang] = c
	}
	if c.from != from || c.world != int(run.GetWorld()) {
		w.broken("members of %v go on from the steps %d and %d, of %d and %d ranks", name, c.from, from, c.world, run.GetWorld())
	}
	s := &share{computation: c, keeper: k, first: int(run.GetFirstRank()), ranks: slices.Clone(k.ranks), done: from}
	c.shares = append(c.shares, s)
	w.after(w.delay(), c.goOn)
	return s
}

func (c *computation) stateAt(step int) state { return c.states[step-c.from] }

// part is what a rank saves after a step.
func (s *share) part(step, local int) part {
	p := part{s.stateAt(step), s.first + local}
	if s.lies(step, p.rank) {
		p.state++
	}
	return p
}

func (c *computation) lies(step, rank int) bool {
	return c.lie.step == step && c.lie.rank == rank && step > 0
}

// unheard counts what may have kept a leader from hearing of a step: that another took
// over, or that the stream of a keeper broke.
func (c *computation) unheard() int {
	n := c.w.terms
	for _, s := range c.shares {
		n += s.keeper.breaks
	}
	return n
}

// isHeard reports whether the leader hears all ranks, and not one who was deposed and has yet
// to notice.
func (c *computation) isHeard() bool {
	return !slices.ContainsFunc(c.shares, func(s *share) bool {
		st := s.keeper.stream
		return st == nil || st.server.session == "" || st.server.session != c.w.store.holder()
	})
}

// whole reports whether all ranks are there, and can do the next step.
func (c *computation) whole() bool {
	ranks := 0
	for _, s := range c.shares {
		if s.over || s.keeper.frozen || len(s.keeper.ranks) < len(s.ranks) || s.done != c.from+len(c.states)-1 || s.hold && s.asked == s.done {
			return false
		}
		for _, r := range s.ranks {
			if r.hung {
				return false
			}
		}
		ranks += len(s.ranks)
	}
	return ranks == c.world
}

// goOn does the next step, if all ranks do.
func (c *computation) goOn() {
	if c.busy || !c.whole() {
		return
	}
	c.busy = true
	last := c.from + len(c.states) - 1
	c.w.after(c.pace, func() {
		c.busy = false
		if !c.whole() {
			return
		}
		if last == c.steps {
			c.finish()
			return
		}
		next := c.states[last-c.from].after(last)
		if c.lie.step == last && last > 0 {
			next++
		}
		c.states = append(c.states, next)
		for _, s := range c.shares {
			c.w.after(c.w.delay(), func() { s.complete(last + 1) })
		}
	})
}

// complete tells of a step, and saves it if that was asked.
func (s *share) complete(step int) {
	if s.over || s.keeper.dead {
		return
	}
	if s.failsAt(step) {
		return
	}
	s.done = step
	for i, r := range s.ranks {
		if r.of == (runner.Attempt{}) { // else it speaks no protocol
			r.say(runner.Step{Attempt: s.run, I: step, N: s.steps, Millis: float64(s.pace.Milliseconds()), CRC: uint32(s.part(step, i).state), Finite: s.finite(step, r)})
		}
	}
	if s.mute && step%10 == 0 { // the program prints its progress
		s.keeper.handle(real.Active{Attempt: s.run, LastLine: fmt.Sprint("step ", step)})
	}
	if s.asked == step {
		s.taken = step
		for _, r := range s.ranks {
			saved := runner.Checkpoint{Attempt: s.run, I: step, Path: "shard", SHA256: "-", Bytes: 8}
			if s.w.oneIn(s.w.troubles.unsaved) { // its disk is full
				s.w.counts["shards not written"]++
				saved = runner.Checkpoint{Attempt: s.run, I: step}
			}
			s.keeper.after(s.w.delay(), func() { r.say(saved) })
		}
	}
	s.goOn()
}

// ask takes the order to save.
func (s *share) ask(o runner.CheckpointOrder) {
	if s.over || o.Attempt != s.run {
		return
	}
	if o.AtStep <= s.done && o.AtStep != s.taken {
		for _, r := range s.ranks {
			s.keeper.after(s.w.delay(), func() { r.say(runner.Checkpoint{Attempt: s.run, I: s.done}) })
		}
	}
	s.asked = o.AtStep
	s.hold = o.Hold
	s.w.after(s.w.delay(), s.goOn)
}

// finish has all ranks give what they came to.
func (c *computation) finish() {
	for _, s := range c.shares {
		s.over = true
		for i, r := range s.ranks {
			result := runner.Result{Attempt: c.run}
			wait := c.w.delay()
			if s.first+i == 0 {
				result.Path = c.states[c.steps-c.from].sum()
				wait += c.w.between(0, 300*time.Millisecond) // it decodes
			}
			s.keeper.after(wait, func() {
				if r.of != (runner.Attempt{}) {
					r.exit(process.Exit{}, true)
					return
				}
				r.say(result)
			})
		}
	}
}

// cancel has the ranks end the run.
func (s *share) cancel() {
	if s.over {
		return
	}
	s.leave()
	for _, r := range s.ranks {
		s.keeper.after(s.w.delay(), func() {
			r.say(runner.Failure{Attempt: s.run, Error: runner.Error{Class: runner.ClassCancelled}})
		})
	}
}

func (s *share) leave() {
	s.over = true
	s.broke()
}

// broke: a rank is gone. The others notice, some time, or wait for it.
func (c *computation) broke() {
	if c.lost {
		return
	}
	c.lost = true
	for _, s := range c.shares {
		if s.over || len(s.keeper.ranks) < len(s.ranks) {
			continue
		}
		r := s.ranks[c.w.rng.IntN(len(s.ranks))]
		s.keeper.after(c.w.between(time.Millisecond, 200*time.Millisecond), func() {
			if !s.over && r.of != (runner.Attempt{}) {
				r.exit(process.Exit{Code: 1}, true)
			} else if !s.over {
				r.say(runner.Failure{Attempt: c.run, Error: runner.Error{Class: runner.ClassPeerLost, Retryable: true, Message: "a rank is gone"}})
			}
		})
	}
}
