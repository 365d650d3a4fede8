package coordinator

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/rankhealth"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const (
	// maxWrong is how many attempts of a gang may end by wrong results, each on other
	// GPUs, before its program is held to be wrong.
	maxWrong = 2
	// leaveSlow is why an attempt ends that leaves a slow GPU.
	leaveSlow scheduler.Cause = "slow"
)

// watched is the watch of the present attempt, which begins with the first word of its
// ranks.
func (c *Core) watched(g *entry) *rankhealth.Watch {
	if g.watch == nil {
		g.watch = rankhealth.New(g.rec.Members.GPUs(), c.now)
		g.watch.Timeouts = g.spec.Timeouts
	}
	return g.watch
}

// judge acts on what a gang's watch finds.
func (c *Core) judge(g *entry, f rankhealth.Finding) {
	switch f.Kind {
	case rankhealth.Hang:
		c.hangs(g, f)
	case rankhealth.Slow:
		c.slow(g, f)
	case rankhealth.Corrupt:
		c.wrong(g, f.Step, f.Ranks, f.Why, nil)
	}
}

// judgeSilence has a gang judged by what is not heard of it.
func (c *Core) judgeSilence(g *entry) {
	if !g.reportsActivity() {
		c.judge(g, c.watched(g).Silence(c.now, c.busy(g)))
	} else if f := c.watched(g).Inactivity(c.now, c.now.Sub(g.runBegan), c.busy(g)); f.Kind == rankhealth.Hang {
		f.Why += "; " + g.lastOutput()
		c.judge(g, f)
	}
}

// busy is what keeps a gang's ranks from going on.
func (c *Core) busy(g *entry) rankhealth.Busy {
	switch {
	case !c.observed(g) || c.suspectMember(g) != nil && c.inOutage():
		return rankhealth.Held
	case g.grace != nil && !g.grace.is(gracePatient) || g.saving != nil && g.saving.hold || g.waitingForStore() != nil:
		return rankhealth.Held
	case g.saving != nil && g.fastest >= g.saving.step:
		return rankhealth.Saving
	}
	return rankhealth.Free
}

// hangs stops a gang of which nothing is heard. Where a rank is behind, its node is to
// blame; else it may show when they are told to stop (unmoved).
func (c *Core) hangs(g *entry, f rankhealth.Finding) {
	if len(f.Ranks) > 0 {
		if l, _ := c.whereIs(g, f.Ranks[0]); l != nil {
			c.fail(g, failure.RunnerFailed, f.Why, l)
			return
		}
	}
	g.cause = causeHang
	c.fail(g, failure.RanksStalled, f.Why, nil)
}

// unmoved blames the one lane of a gang that hung whose ranks did not stop when they
// were told to: those of the others only waited for them.
func (c *Core) unmoved(g *entry) {
	if g.cause != causeHang {
		return
	}
	g.cause = causeKnown
	var deaf []*lane
	for _, l := range g.lanes {
		if l.deaf && l.laneRun() == g.run() {
			deaf = append(deaf, l)
		}
	}
	if len(deaf) == 1 && len(g.lanes) > 1 {
		l := deaf[0]
		c.blame(g, l, fmt.Sprintf("%s; only the ranks of member %d on %s ignored the stop request", g.rec.Why, l.rec.Member, c.nodes.Name(l.rec.Node)))
	}
}

// whereIs finds the lane of a rank, and its GPUs: one, or all of the lane where that has
// one process.
func (c *Core) whereIs(g *entry, rank int) (*lane, []string) {
	if rank < 0 || len(g.lanes) == 0 {
		return nil, nil
	}
	if !g.rankEach && rank < len(g.lanes) {
		return g.lanes[rank], g.lanes[rank].rec.UUIDs
	}
	each := len(g.lanes[0].rec.GPUs) // as many as all members have
	member, local := rank/each, rank%each
	if member >= len(g.lanes) || local >= len(g.lanes[member].rec.UUIDs) {
		return nil, nil
	}
	return g.lanes[member], g.lanes[member].rec.UUIDs[local : local+1]
}

// slow has a gang leave a GPU that is slower than its peers, once, where there is a
// better one and the steps that are left make up for the move. If it is slow there, too,
// it is for its program.
func (c *Core) slow(g *entry, f rankhealth.Finding) {
	l, uuids := c.whereIs(g, f.Ranks[0])
	moved := slices.ContainsFunc(g.rec.Attempts, func(a gang.Attempt) bool { return a.Cause == string(leaveSlow) })
	if l == nil || moved || !g.canSave() || g.grace != nil {
		return
	}
	gain, cost := time.Duration(g.progress.Steps-g.fastest)*f.Lost, c.moveCost(g)
	if gain <= cost || !c.engine.roomBeside(l) || !c.checkpoints.save(g, true) {
		return
	}
	why := fmt.Sprintf("%s; GPU %v on %s", f.Why, l.indexes(uuids), c.nodes.Name(l.rec.Node))
	for _, u := range uuids {
		if by := l.clocks[u]; len(by) > 0 {
			why += ", throttled by " + strings.Join(by, " and ")
		}
	}
	c.note("migrating gang off a straggler GPU", "gang", g.rec.ID, "why", why, "gain", gain, "cost", cost)
	g.grace = &grace{kind: graceStraggler, stop: scheduler.Stop{ID: g.rec.ID, Attempt: g.rec.Attempt, Cause: leaveSlow}, by: c.now.Add(g.spec.StallTimeout()), why: why}
	c.nodes.AddFaults(uuids)
}

// noteClocks notes what holds down the clocks of a GPU.
func (l *lane) noteClocks(in KeeperClocks) {
	if !slices.Contains(l.rec.UUIDs, in.GPU) {
		return
	}
	if l.clocks == nil {
		l.clocks = make(map[string][]string)
	}
	l.clocks[in.GPU] = in.HeldBy
}

// moveCost is about what it takes a gang to go on elsewhere.
func (c *Core) moveCost(g *entry) time.Duration {
	load := c.cfg.Rules.Opening + c.engine.Load(g.spec.LoadKey())
	checkpoint := c.estimator.complete(g.spec).Checkpoint
	began := time.Duration(g.rec.Times.Started-g.rec.Times.Decided) * time.Millisecond
	return max(load, began) + checkpoint.Cost + checkpoint.Restore
}

// roomBeside reports whether a member could have other GPUs than those of its lane: one
// more on its node, or as many on another.
func (f *engineFeed) roomBeside(l *lane) bool {
	model := func(n *cluster.Node) string { return n.GPUs[0].Model }
	own := f.Cluster().Node(l.rec.Node)
	if own == nil || len(own.GPUs) == 0 {
		return false
	}
	return slices.ContainsFunc(f.Cluster().Nodes(), func(n *cluster.Node) bool {
		free := n.Free().Count()
		return free > 0 && (n == own || free >= len(l.rec.GPUs) && model(n) == model(own))
	})
}

// indexes are those of some of a lane's GPUs on its node.
func (l *lane) indexes(uuids []string) []int {
	var out []int
	for i, u := range l.rec.UUIDs {
		if slices.Contains(uuids, u) {
			out = append(out, l.rec.GPUs[i])
		}
	}
	return out
}

// wrong ends an attempt whose results are wrong since a step; it is no failure of the
// gang. The GPUs of the ranks that are to blame go into quarantine, and nothing that was
// saved since then counts. If it happens again and again, on other GPUs each time, it is
// the program that is wrong, and no GPU.
func (c *Core) wrong(g *entry, from int, ranks []int, why string, of *lane) {
	before := 0
	for _, a := range g.rec.Attempts {
		if a.WrongFrom > 0 && a.N != g.rec.Attempt {
			before++
		}
	}
	why = fmt.Sprintf("%s; detected at step %d", why, g.fastest)
	g.wrongFrom = max(1, from)
	g.rec.UnsaveFrom(g.rec.Attempt, g.wrongFrom)
	if before >= maxWrong {
		c.endQuarantines(func(q gang.Quarantine) bool { return q.Gang == g.rec.ID && q.Lane == "" })
		g.teardown = teardownKill
		c.fail(g, failure.Fatal, fmt.Sprintf("%s; %d earlier attempts failed the same way on other GPUs; check the program and its params", why, before), of)
		return
	}
	run := g.run()
	var blamed []string
	for _, r := range ranks {
		if l, uuids := c.whereIs(g, r); l != nil {
			of, blamed = l, append(blamed, uuids...)
		}
	}
	if len(ranks) == 0 {
		c.suspectAll(g)
	}
	c.isolate(blamed, gang.Quarantine{Why: why, Gang: run.Gang, Attempt: run.Attempt})
	switch {
	case g.run() != run: // the engine, which was told, has stopped and started it
	case c.gangs.active(run) != nil:
		c.fail(g, failure.WrongResult, why, of)
	case g.cause == causeGuessed && of != nil:
		c.acquit(g, of, failure.WrongResult, why)
	}
}

// suspectAll notes a fault of each GPU of a gang: others are taken before them.
func (c *Core) suspectAll(g *entry) {
	var all []string
	for _, l := range g.lanes {
		all = append(all, l.rec.UUIDs...)
	}
	c.nodes.AddFaults(all)
}

// wrongResult takes in that a runner itself found its results wrong.
func (c *Core) wrongResult(g *entry, l *lane, in KeeperError, why string) {
	var suspects []int
	from := in.GoodStep + 1
	switch {
	case in.Class == ClassNotFinite:
		from = c.watched(g).NotFiniteSince()
	case in.Culprit != nil && in.Class == ClassDisputed:
		suspects = []int{in.Rank, *in.Culprit}
	case in.Culprit != nil:
		suspects = []int{*in.Culprit}
	default:
		suspects = []int{in.Rank}
	}
	c.wrong(g, from, suspects, why, l)
}
