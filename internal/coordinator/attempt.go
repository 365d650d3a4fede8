package coordinator

import (
	"cmp"
	"time"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/rankhealth"
	"github.com/gangd/gangd/internal/coordinator/telemetry"
	"github.com/gangd/gangd/internal/gang"
)

// attempt is what the present attempt of a gang has come to. The next one begins with
// nothing of it.
type attempt struct {
	lanes []*lane // by member
	// readyBy ends the start barrier.
	readyBy  time.Time
	runBegan time.Time
	// resumed is the checkpoint that it began with; nil for none.
	resumed  *gang.Saved
	progress gang.Progress

	ranks map[int]int // steps done, by rank
	// rankEach: each GPU has a rank; else each member has one, as far as was heard.
	rankEach bool
	// fastest is the most steps that a rank is known to have done, and steppedAt
	// when that was heard.
	fastest   int
	steppedAt time.Time
	// pace is how long a step takes, as it was heard.
	pace time.Duration
	// meter measures the mean over the attempt instead, for its expected end.
	meter paceMeter
	// mute: its ranks tell of no steps. What is ordered to be saved counts as one.
	mute bool

	checkpointState
	grace *grace

	watch *rankhealth.Watch
	// gpus is nil until it is needed.
	gpus *telemetry.Watch
	// lastLines quote each member's latest output, if the gang is mute and has a step_timeout.
	lastLines map[int]string
	cause     causeState
	// failure is empty unless the attempt has failed.
	failure failure.Kind
	// badModel is true if a switch failed because of the model, and not of its lane.
	badModel bool
	// refusedNodes are those on which it is placed only if no other can run it.
	refusedNodes []string
	// blamed are the nodes on which it failed.
	blamed []string
	// wrongFrom is the first step whose results were wrong.
	wrongFrom int
	teardown  teardown

	// storeOutage is set once a member has had to wait for the blob store.
	storeOutage bool
	publication publication
}

// causeState says whether the recorded cause of an attempt's end may still be corrected.
type causeState int

const (
	causeKnown   causeState = iota
	causeGuessed            // only a peer reported the lost rank
	causeHang               // all ranks stalled; the culprit may show when they are stopped
)

// begin has the next attempt begin.
func (g *entry) begin() {
	g.attempt = attempt{ranks: make(map[int]int)}
	g.refusedNodes, _ = g.rec.NodePreferences()
	g.resume()
}

// endedAt is now, but never before what it ends began: the clock may have been set back
// between two terms.
func (g *entry) endedAt(now time.Time) int64 {
	return max(gang.Millis(now), g.rec.Accepted, g.rec.Times.Decided, g.rec.Times.Started)
}

// keepAttempt notes in the gang's record that its present attempt has ended:
// when, why, and which allocations have its logs, first that of the lane which
// its end came from, if any.
func (c *Core) keepAttempt(g *entry, why string, of *lane) {
	a := gang.Attempt{N: g.rec.Attempt, Decided: g.rec.Times.Decided, Started: g.rec.Times.Started, Ended: g.endedAt(c.now), Why: why}
	a.WrongFrom = g.wrongFrom
	a.Failure, a.Party = string(g.failure), g.failure.Verdict().Party
	if kept := g.rec.EndedAttempt(); kept != nil {
		a.WrongFrom = max(a.WrongFrom, kept.WrongFrom)
		a.Ended, a.Cause, a.For, a.Mode = kept.Ended, kept.Cause, kept.For, kept.Mode
	}
	kept := a.Decided
	if s := g.rec.Newest(); s != nil {
		a.SavedStep, a.SavedOf = s.Step, s.Steps
		if s.Attempt == g.rec.Attempt {
			kept = s.At
		}
	}
	if why != "" {
		a.LostGPUMillis = int64(g.rec.Members.GPUs()) * max(0, a.Ended-kept)
	}
	if of != nil {
		a.Members = append(a.Members, c.attemptMember(of.rec.Member, of))
	}
	for i, l := range g.lanes {
		if l != of {
			a.Members = append(a.Members, c.attemptMember(i, l))
		}
	}
	g.rec.Keep(a)
	c.touch(g)
}

func (c *Core) attemptMember(member int, l *lane) gang.AttemptMember {
	return gang.AttemptMember{Member: member, Node: l.rec.Node, NodeName: c.nodes.Name(l.rec.Node), Allocation: l.allocation()}
}

// allocation is the one that was admitted, else the one that Nomad made.
func (l *lane) allocation() string { return cmp.Or(l.rec.Allocation, l.placed) }

// correct tells better than what was guessed why an attempt ended.
func (c *Core) correct(g *entry, l *lane, kind failure.Kind, why string) {
	g.cause, g.failure = causeKnown, kind
	g.rec.Why = clip(why)
	c.keepAttempt(g, g.rec.Why, l)
}

// blame corrects what was guessed: the node of the lane is avoided from then on.
func (c *Core) blame(g *entry, l *lane, why string) {
	c.correct(g, l, failure.RunnerFailed, why)
	g.avoid(l.rec.Node)
}

// acquit corrects what was guessed: it was no failure, and counts as none.
func (c *Core) acquit(g *entry, l *lane, kind failure.Kind, why string) {
	c.correct(g, l, kind, why)
	g.rec.Failures--
	g.rest(zeroTime)
}

// resume has the next attempt go on from the newest checkpoint. So does progress: it
// does not fall back to nothing.
func (g *entry) resume() {
	g.progress = gang.Progress{}
	if g.resumed = g.rec.Newest(); g.resumed != nil {
		g.progress.Step, g.progress.Steps = g.resumed.Step, g.resumed.Steps
	}
}
