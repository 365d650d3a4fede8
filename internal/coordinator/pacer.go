package coordinator

import (
	"slices"
	"sort"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// placementTimeout is how long a lane that Nomad neither places nor rejects counts against
// Config.MaxOpening.
const placementTimeout = 30 * time.Second

// lanePacer limits how many lanes wait in Nomad's evaluation queue, which knows nothing of tiers.
// Each placement lets the next lane through, so the rate follows what the servers can do.
type lanePacer struct {
	*env
	queue    []queuedLane // by tier priority, then arrival
	inFlight []submittedLane
}

type queuedLane struct {
	*lane
	priority  int
	overrides *gang.Overrides
}

type submittedLane struct {
	*lane
	deadline time.Time
}

// enqueue adds a lane whose GPUs are free in Nomad.
func (p *lanePacer) enqueue(l *lane, tier string, overrides *gang.Overrides) {
	next := queuedLane{lane: l, overrides: overrides}
	for _, t := range p.cfg.Rules.Tiers {
		if t.Name == tier {
			next.priority = t.Priority
		}
	}
	at := sort.Search(len(p.queue), func(i int) bool { return p.queue[i].priority < next.priority })
	p.queue = slices.Insert(p.queue, at, next)
	l.paced = true
}

// submit opens queued lanes up to the limit.
func (p *lanePacer) submit() {
	p.inFlight = slices.DeleteFunc(p.inFlight, func(l submittedLane) bool {
		evaluated := l.reached >= partAllocated || !l.blockedSince.IsZero()
		return evaluated || l.rec.State != gang.LaneOpening || p.now.After(l.deadline)
	})
	for len(p.queue) > 0 && (p.cfg.MaxOpening == 0 || len(p.inFlight) < p.cfg.MaxOpening) {
		l := p.queue[0]
		p.queue, l.paced = p.queue[1:], false
		if l.rec.State == gang.LaneOpening {
			p.inFlight = append(p.inFlight, submittedLane{l.lane, p.now.Add(placementTimeout)})
			p.act(l.open(l.overrides))
		}
	}
}

// requestOpen queues a lane at the priority of its gang.
func (p *lanePool) requestOpen(l *lane) {
	var tier string
	var overrides *gang.Overrides
	if g := p.gangs.ofRun(l.laneRun()); g != nil {
		tier, overrides = g.rec.Tier, g.spec.Overrides
	}
	p.pacer.enqueue(l, tier, overrides)
}

// paced reports whether the gang has a lane that Nomad has not been asked for yet. After a
// failover, a queued lane may turn out to have been opened by the previous leader.
func (g *entry) paced() bool {
	return g.rec.State == gang.Launching && slices.ContainsFunc(g.lanes, func(l *lane) bool { return l.paced && l.reached < partAllocated })
}
