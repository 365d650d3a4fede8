package coordinator

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/store/checkpoint"
)

var (
	saveCases = flag.Uint64("saves.cases", 300, "number of programs that TestWholeSaves generates")
	saveSeed  = flag.Uint64("saves.seed", 1, "seed of the first generated program")
)

const (
	saveTick     = 200 * time.Millisecond
	savesPerCase = 7
)

// TestWholeSaves runs generated programs against the real directory logic and the real core, in virtual time. Every
// checkpoint must restore as one complete save. For a program without faults, it must be at most two saves old.
func TestWholeSaves(t *testing.T) {
	checkpoints := 0
	for seed := *saveSeed; seed < *saveSeed+*saveCases; seed++ {
		c := newSaveCase(t, seed, func(*saveCase) {})
		if err := c.run(); err != nil {
			t.Errorf("-saves.seed=%d: %v\n%+v\n%s", seed, err, c.saveProgram, strings.Join(c.history, "\n"))
		}
		checkpoints += len(c.stored)
	}
	t.Logf("%d programs made %d checkpoints", *saveCases, checkpoints)
}

// Without a marker, a rank that writes nothing in the first save is indistinguishable from one that never writes.
func TestWholeSaves_RestoreWithoutAMarkerShowsItsEvidence(t *testing.T) {
	for _, lag := range []time.Duration{0, time.Minute} {
		c := newSaveCase(t, 1, func(c *saveCase) {
			c.saveProgram = saveProgram{Files: [][]string{{"rank0.pt"}, {"rank1.pt"}}, Style: byRename, Lag: lag, Gap: 30 * time.Second}
			c.disturbed = false
		})
		torn := c.run() != nil
		g := c.core.gangs.Get(c.id)
		c.until(2, "the commit", func() bool { return g.NewestCheckpoint() != nil })
		c.transition(func() { c.core.stopper.Preempt(g, scheduler.Stop{Cause: scheduler.Spot}, scheduler.Hard) })
		c.until(2, "the next attempt", func() bool { return g.Attempt() == 2 && g.State() == gang.Running })
		if evidence := g.ResumeCheckpoint().Evidence; torn != (lag > 0) || (evidence == gang.Assumed) != torn {
			t.Errorf("lag %v: torn is %t, and the checkpoint is %s", lag, torn, evidence)
		}
		if warning := g.Record().OutputWarning; warning != "" {
			t.Errorf("lag %v: an ordinary resume has the warning %q", lag, warning)
		}
	}
}

type saveUpload struct{ attempt, step, member int }

// saveCase is one generated program, running as a gang in its own world.
type saveCase struct {
	*world
	saveProgram
	id        gang.ID
	settings  taskconfig.Checkpoint
	disturbed bool
	history   []string

	attempt int
	members []*saveKeeper
	uploads map[saveUpload]checkpoint.Tree
	stored  map[gang.Saved][]checkpoint.Tree
	// newest is the save in the newest checkpoint.
	newest int

	// save is the number of the latest save that has started, and begun counts the saves of all attempts. pending
	// holds the latest save's remaining operations, and nextAt is the earliest time for another save.
	save, begun int
	pending     []diskStep
	nextAt      time.Time
	requested   bool
	bests       []bool // whether each save writes bestFile, indexed by save number
}

func newSaveCase(t *testing.T, seed uint64, edit func(*saveCase)) *saveCase {
	rng := rand.New(rand.NewPCG(seed, 2))
	c := &saveCase{
		saveProgram: generateProgram(rng), disturbed: rng.IntN(3) > 0, bests: []bool{true, true},
		uploads: make(map[saveUpload]checkpoint.Tree), stored: make(map[gang.Saved][]checkpoint.Tree),
	}
	for range savesPerCase {
		c.bests = append(c.bests, rng.IntN(2) == 0)
	}
	edit(c)
	c.world = readyWorld(t, seed, len(c.Files), 4)
	c.noProtocol = true
	c.onSave = c.handleOrder
	spec := checkpointedSpec("background", 8*len(c.Files), 8)
	spec.Checkpoint.Layout = string(gang.LayoutMerged)
	spec.Checkpoint.Every = 0
	if c.Markers > 0 {
		spec.Checkpoint.Marker = markerFile + []string{"0", "{rank}"}[btoi(c.Markers > 1)]
	}
	if c.disturbed {
		spec.Checkpoint.Every = anyOf(rng, 0, 0, 20*time.Second, 3*time.Minute)
	}
	if c.OnSignal && spec.Checkpoint.Every == 0 { // its slow saves would otherwise be up to an hour apart
		spec.Checkpoint.Every = 3 * time.Minute
	}
	c.id = c.submit(spec)
	c.settings = taskconfig.DefaultCheckpoint().With(spec.CheckpointOptions())
	return c
}

func (c *saveCase) logf(format string, args ...any) {
	c.history = append(c.history, c.now.Format("04:05.0 ")+fmt.Sprintf(format, args...))
}

func (c *saveCase) run() error {
	for tick := 0; c.begun <= savesPerCase; tick++ {
		if tick > int(2*time.Hour/saveTick) {
			return fmt.Errorf("no progress: the gang is %s", c.state(c.id))
		}
		c.now = c.now.Add(saveTick)
		if tick%5 == 0 {
			c.deliver(msg.Tick{})
		}
		c.followAttempt()
		if err := c.runProgram(); err != nil {
			return err
		}
		for _, k := range c.members {
			if k.disconnected && !c.now.Before(k.returnsAt) {
				c.reconnectNode(k.simKeeper.node)
			}
			if c.isAlive(k) {
				c.scan(k)
			}
		}
		if c.disturbed && c.rng.IntN(400) == 0 && c.state(c.id) == gang.Running && c.core.step.Deciding() {
			c.disturb()
		}
		c.deliverAll()
		if err := c.checkNewest(); err != nil {
			return err
		}
	}
	return nil
}

// deliver is like send, but skips the trace and the invariant checks, which would take most of the time.
func (c *saveCase) deliver(in msg.Input) {
	out := c.core.Step(c.now, in)
	for _, b := range out.Batches {
		c.commit(b)
	}
	for i, a := range out.Actions {
		// A keeper's reconnect can fail a last save, so that one step both admits and stops it. The model would
		// reject that admission, so skip it.
		admit, admits := a.(msg.AdmitLane)
		cancels := func(later msg.Action) bool { cancel, is := later.(msg.CancelRun); return is && cancel.To == admit.To }
		if !admits || !slices.ContainsFunc(out.Actions[i:], cancels) {
			c.perform(a)
		}
	}
}

// deliverAll takes one message from each source, and lets new lanes become ready.
func (c *saveCase) deliverAll() {
	if len(c.inbox)+len(c.calls) == 0 && c.state(c.id) != gang.Launching {
		return
	}
	for _, source := range step.SortedKeys(c.inbox) {
		in := c.inbox[source][0]
		c.inbox[source] = c.inbox[source][1:]
		if len(c.inbox[source]) == 0 {
			delete(c.inbox, source)
		}
		c.deliver(in)
	}
	for _, key := range step.SortedKeys(c.calls) {
		c.call(key)
	}
	if c.state(c.id) != gang.Launching {
		return
	}
	for _, id := range step.SortedKeys(c.jobs) {
		if !c.jobs[id].started {
			c.startJob(id)
		}
	}
	for _, k := range c.keepersInOrder() {
		if k.state == msg.KeeperLoading {
			c.work(k)
		}
	}
}

func (c *saveCase) isAlive(k *saveKeeper) bool {
	return k.state == msg.KeeperBusy && k.run.Attempt == c.attempt && c.keepers[k.lane] != nil
}

// followAttempt restarts the program once a new attempt runs.
func (c *saveCase) followAttempt() {
	g := c.core.gangs.Get(c.id)
	if g.Attempt() == c.attempt || g.State() != gang.Running {
		return
	}
	c.attempt = g.Attempt()
	c.members = nil
	c.pending = nil
	c.requested = false
	c.nextAt = c.now.Add(upTo(c.rng, c.Gap) + 2*time.Second)
	c.save = 0
	var trees []checkpoint.Tree
	if g.ResumeCheckpoint() != nil {
		trees = c.stored[*g.ResumeCheckpoint()]
	}
	for member, l := range g.Lanes() {
		c.members = append(c.members, c.newKeeper(member, c.keepers[l.ID()], trees))
	}
	if trees != nil {
		c.save, _ = c.wholeSave(c.members[0].disk, c.bests)
	}
	c.logf("attempt %d resumes from save %d", c.attempt, c.save)
}

func (c *saveCase) runProgram() error {
	if len(c.pending) == 0 && len(c.members) > 0 && !c.now.Before(c.nextAt) && (c.requested || !c.OnSignal) &&
		!slices.ContainsFunc(c.members, func(k *saveKeeper) bool { return !c.isAlive(k) }) {
		c.save++
		c.begun++
		c.requested = false
		c.pending = c.operations(c.rng, c.now, c.save, c.bests[c.save])
		c.logf("save %d begins; best: %t", c.save, c.bests[c.save])
	}
	for len(c.pending) > 0 && !c.now.Before(c.pending[0].at) {
		if k := c.members[c.pending[0].node]; c.isAlive(k) {
			c.pending[0].do(k.disk, c.now)
		}
		c.pending = c.pending[1:]
		if len(c.pending) > 0 {
			continue
		}
		c.logf("save %d ends", c.save)
		c.nextAt = c.now.Add(c.Gap)
		if c.OnSignal {
			c.nextAt = c.now.Add(2 * time.Second) // one training step
		}
		if !c.disturbed && c.save-c.newest > 2 {
			return fmt.Errorf("after save %d, the newest checkpoint is of save %d (%s)", c.save, c.newest, c.core.gangs.Get(c.id).CheckpointError())
		}
	}
	return nil
}

func (c *saveCase) disturb() {
	g := c.core.gangs.Get(c.id)
	k := anyOf(c.rng, c.members...)
	kind := anyOf(c.rng, "preemption", "preemption", "crash", "lost contact", "failover")
	c.logf("%s", kind)
	switch {
	case kind == "failover":
		c.restart(4)
	case kind == "preemption":
		stop := scheduler.Stop{ID: c.id, Attempt: g.Attempt(), Cause: scheduler.Spot, By: c.now.Add(upTo(c.rng, 20*time.Second))}
		c.transition(func() { c.core.checkpoints.SaveAndStop(g, stop) })
	case k.disconnected || !c.isAlive(k):
	case kind == "crash":
		c.post(string(k.lane), msg.KeeperRankExit{Keeper: k.id(), Run: k.run, Rank: k.firstRank, Message: "killed"})
		c.endKeeper(k.simKeeper, msg.KeeperClosed{Keeper: k.id(), Reason: "rank lost"})
	default:
		c.disconnectNode(k.simKeeper.node)
		k.returnsAt = c.now.Add(upTo(c.rng, 40*time.Second))
	}
}

// checkNewest restores a checkpoint that has just been committed.
func (c *saveCase) checkNewest() (err error) {
	if len(c.saved[c.id]) == 0 || c.stored[c.saved[c.id][0]] != nil {
		return nil
	}
	saved := c.saved[c.id][0]
	for member := range c.Files {
		c.stored[saved] = append(c.stored[saved], c.uploads[saveUpload{saved.Attempt, saved.Step, member}])
	}
	disk, _, _ := c.restore(c.rng.IntN(len(c.Files)), c.stored[saved])
	c.newest, err = c.wholeSave(disk, c.bests)
	c.logf("checkpoint of save %d", c.newest)
	if exact := c.Markers == len(c.Files); exact && saved.Evidence != gang.Declared || c.Markers == 0 && saved.Evidence == gang.Declared {
		return fmt.Errorf("the checkpoint is %q", saved.Evidence)
	}
	return err
}
