package coordinator

import (
	"fmt"

	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/gang"
)

// fail ends the current attempt as package failure prescribes. The lane is where the
// failure was observed, and may be nil. Whether retries are exhausted is decided once the
// processes are gone, because later reports can still correct the cause.
func (c *Core) fail(g *entry, kind failure.Kind, why string, of *lane) {
	kind, why, of = c.rootCause(g, kind, why, of)
	kind, why = c.reclaims.reclassify(g, kind, why)
	verdict := kind.Verdict()
	g.failure = kind
	if verdict.AvoidNode && of != nil {
		g.avoid(of.rec.Node)
	}
	next, target, pause := gang.Preempting, gang.State(""), verdict.Pause
	switch verdict.Response {
	case failure.Retry:
		c.spendRetry(g, verdict.Party)
		next, pause = gang.Recovering, gang.Pause(g.rec.Failures)
	case failure.BackOff:
		pause = max(pause, gang.Pause(kind.Streak(g.rec.Attempts)+1))
	case failure.HoldTemplate:
		c.queue.holdTemplate(g.rec.Template, why)
	case failure.Fail:
		next, target = gang.Stopping, gang.Failed
	}
	if pause > 0 {
		g.rest(c.now.Add(pause))
	}
	c.health.attemptFailed(g)
	c.stop(g, next, target, why, of)
}

// rootCause replaces a symptom by a cause that is known independently of the gang.
func (c *Core) rootCause(g *entry, kind failure.Kind, why string, of *lane) (failure.Kind, string, *lane) {
	if c.pastMaxRun(g) && (kind.Verdict().Response == failure.Retry && kind != failure.ResultLost || kind == failure.LeaderUnavailable) {
		return failure.Fatal, fmt.Sprintf("exceeded max_run of %s; %s", g.spec.MaxRun, why), of
	}
	kind, why, of = c.blameSilence(g, kind, why, of)
	kind, why, of = c.blameUnresponsive(g, kind, why, of)
	kind = c.blameSwitch(g, kind, of)
	kind = g.blameRefusal(kind, of)
	if verdict := kind.Verdict(); g.rec.State != gang.Launching || verdict.Party != gang.PartyGang || verdict.Response != failure.Retry {
		return kind, why, of
	}
	if l := g.waitingForStore(); l != nil { // its peers gave up on the rendezvous
		return failure.BlobUnavailable, why + "; " + c.describeStoreWait(l), l
	}
	return kind, why, of
}

// leaveExcludedNode requeues the gangs that were about to start on a node whose self-check
// has failed. Once a keeper is admitted, the gang's own code may be what fills the disk, so
// its failures count as usual.
func (c *Core) leaveExcludedNode(uuids []string, problem string) {
	for _, l := range c.lanes.holding(uuids) {
		if g := c.gangs.active(l.laneRun()); g != nil && l.rec.State == gang.LaneOpening && l.rec.Allocation == "" {
			c.fail(g, failure.NodeExcluded, fmt.Sprintf("member %d could not start on %s: %s", l.rec.Member, c.nodes.Name(l.rec.Node), problem), l)
		}
	}
}
