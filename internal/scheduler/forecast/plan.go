package forecast

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// Candidate is a gang that has not been submitted.
type Candidate struct {
	Gang scheduler.Gang
	// After lists the gangs and arrays that must finish first.
	After []gang.ID
	// MaxParallel limits how many elements of the gang's array are scheduled concurrently; 0 is unlimited.
	MaxParallel int
	// Result receives the prediction.
	Result *client.PlannedGang
}

// Submission is the input of Plan: gangs that would be submitted together.
type Submission struct {
	Candidates []Candidate
	// Sets are the node sets that the candidates name.
	Sets []scheduler.DefineSet
	// Arrays has a key for each candidate and for each unfinished gang that one depends on. The
	// value is the gang's array, or empty.
	Arrays map[gang.ID]gang.ID
}

// Plan fills in the candidates' results, assuming that nothing else arrives. It runs until all have started or
// nothing more happens. If expired returns true before that, Plan returns the simulated time that it has reached, and
// uses reservations for the remaining starts.
func Plan(from State, in Submission, expired func() bool) (cutOff time.Time, err error) {
	p, err := newPlanner(from, in)
	if err == nil {
		err = p.step(p.firstDecision)
	}
	if err != nil {
		return cutOff, err
	}
	p.explain()
	for len(p.unstarted) > 0 && err == nil {
		at, ok := p.next()
		if !ok || at.Sub(from.Now) > horizon {
			break
		}
		if expired() {
			p.useReservations()
			return p.now, nil
		}
		err = p.finish(at)
		if err == nil {
			err = p.step(p.decide)
		}
	}
	return cutOff, err
}

type planner struct {
	*simulation
	arrays map[gang.ID]gang.ID
	// unfinished counts the unfinished gangs, both under their own ID and under their array's ID. active counts the
	// submitted gangs of each array.
	unfinished, active map[gang.ID]int
	blocked            []Candidate
	unstarted          map[gang.ID]*client.PlannedGang
}

func newPlanner(from State, in Submission) (*planner, error) {
	s, err := newSimulation(from)
	if err != nil {
		return nil, err
	}
	p := &planner{
		simulation: s, arrays: in.Arrays, blocked: slices.Clone(in.Candidates),
		unfinished: make(map[gang.ID]int), active: make(map[gang.ID]int), unstarted: make(map[gang.ID]*client.PlannedGang),
	}
	for id, array := range in.Arrays {
		p.unfinished[id]++
		p.unfinished[array]++
	}
	for _, c := range in.Candidates {
		p.unstarted[c.Gang.ID] = c.Result
	}
	for _, set := range in.Sets {
		if err := s.engine.Ingest(set, s.now); err != nil {
			return nil, err
		}
	}
	return p, nil
}

func (p *planner) finish(at time.Time) error {
	finished, err := p.advance(at)
	for _, id := range finished {
		if array, tracked := p.arrays[id]; tracked {
			p.unfinished[id]--
			p.unfinished[array]--
			p.active[array]--
		}
	}
	return err
}

// step submits the candidates that are no longer blocked, and records what is decided.
func (p *planner) step(decide func() ([]scheduler.Decision, error)) (refused error) {
	p.blocked = slices.DeleteFunc(p.blocked, func(c Candidate) bool {
		if code, _ := p.obstacle(c); code != "" {
			return false
		}
		p.active[p.arrays[c.Gang.ID]]++
		refused = cmp.Or(refused, p.submit(c.Gang))
		return true
	})
	decisions, err := decide()
	for _, d := range decisions {
		switch d := d.(type) {
		case scheduler.Start:
			p.recordStart(d)
		case scheduler.Stop:
			p.recordStop(d)
		case scheduler.CallOff:
			for _, result := range p.unstarted {
				result.Victims = slices.DeleteFunc(result.Victims, func(v client.Victim) bool { return v.ID == string(d.ID) })
			}
		}
	}
	return cmp.Or(refused, err)
}

func (p *planner) obstacle(c Candidate) (client.WaitCode, string) {
	switch {
	case slices.ContainsFunc(c.After, func(id gang.ID) bool { return p.unfinished[id] > 0 }):
		return client.WaitDependency, "waiting for its dependencies"
	case c.MaxParallel > 0 && p.active[p.arrays[c.Gang.ID]] >= c.MaxParallel:
		return client.WaitArrayLimit, "waiting for earlier elements of its array"
	}
	return "", ""
}

func (p *planner) explain() {
	reasons := p.engine.Explainer(p.now)
	for id, result := range p.unstarted {
		reason, position, _ := reasons.Reason(id)
		result.Code = reason.Code
		result.Reason = reason.Detail
		result.Position = position
	}
	for _, c := range p.blocked {
		c.Result.Code, c.Result.Reason = p.obstacle(c)
	}
}

func (p *planner) recordStart(d scheduler.Start) {
	result := p.unstarted[d.ID]
	if result == nil {
		return
	}
	delete(p.unstarted, d.ID)
	result.GPUs = d.GPUs
	result.Warm = d.Warm
	result.Starts = gang.Millis(p.now)
	result.Ends = gang.Millis(p.runs[d.ID].end)
	for i, m := range d.Placement {
		name := cmp.Or(p.engine.Cluster().Node(m.Node).Name, m.Node)
		result.Members = append(result.Members, client.MemberStatus{Member: i, Node: m.Node, NodeName: name, GPUs: m.GPUs})
	}
}

func (p *planner) recordStop(d scheduler.Stop) {
	if result := p.unstarted[d.For]; result != nil {
		r := p.runs[d.ID]
		if d.Cause == scheduler.Moved {
			d.To = 0 // A moved gang keeps its size.
		}
		result.Victims = append(result.Victims, client.Victim{
			ID: string(d.ID), Tenant: r.gang.Spec.Tenant, Tier: r.gang.Spec.Tier, GPUs: r.place.GPUs(), ShrinksTo: d.To,
			Moves: d.Cause == scheduler.Moved, Mode: string(d.Mode), At: gang.Millis(p.now),
		})
	}
}

func (p *planner) useReservations() {
	for id, result := range p.unstarted {
		if starts, _, _ := p.engine.ExpectedTimes(id, p.now); !starts.IsZero() {
			result.Starts = gang.Millis(starts)
		}
	}
}
