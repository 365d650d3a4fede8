package scheduler

import (
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// plan is GPUs that are held for a gang until all of them are free: what its
// victims leave, or what it will have after it is resized.
type plan struct {
	owner gang.ID
	// resizes: the owner runs, and is to run on with another size.
	resizes bool
	found   *placement.Result
	at      []reservation.Hold
	victims []*run
	by      time.Time // the end of the grace
	// more is how many GPUs its tenant will have more than it has.
	tenant *fairshare.Account
	more   int
}

// keep holds a plan until it is honoured or dropped. Its GPUs count against the
// cap of its tenant from now on.
func (e *Engine) keep(p *plan) {
	p.tenant.Planned += p.more
	e.plans = append(e.plans, p)
}

// honourPlans starts those whose GPUs are free, and drops those whose GPUs are
// lost, and what was held for victims that carry on then.
func (e *Engine) honourPlans() {
	for _, p := range slices.Clone(e.plans) {
		w := e.waiting[p.owner]
		switch {
		case !slices.Contains(e.plans, p):
			continue // another's end ended it
		case w == nil && (!p.resizes || e.runs[p.owner] == nil):
			e.forget(p) // it was cancelled
			continue
		case !e.sound(p), w != nil && w.plan == nil && e.avoids(w, p):
			e.Counts.BrokenPlans++
			e.callOff(p)
			continue
		case w != nil && w.plan == nil && p.resizes:
			w.plan = p
			e.look(w)
		}
		if w != nil && p.free() {
			e.forget(p)
			e.startPlanned(w, p)
		}
	}
}

func (p *plan) claim(w *waiter, r *run) *reservation.Reservation {
	c := &reservation.Reservation{Owner: p.owner, Resizing: w == nil, From: math.MinInt64, Until: p.found.End, Holds: p.at}
	if w != nil {
		c.Need = w.Spec.MemberNeed
	} else {
		c.Need = r.spec.MemberNeed
	}
	return c
}

// startPlanned starts a gang on what was held for it, where weights may be that a
// victim left.
func (e *Engine) startPlanned(w *waiter, p *plan) {
	f := *p.found
	f.Warm = w.shape.load == 0 || !slices.ContainsFunc(p.at, func(h reservation.Hold) bool { return !h.Timeline.Node.Warm(w.shape.lane, h.GPUs) })
	e.start(w, &f)
}

// sound reports whether all that is held can still be had.
func (e *Engine) sound(p *plan) bool {
	for _, h := range p.at {
		if e.calendar.Timeline(h.Timeline.Node) != h.Timeline || !h.Timeline.Node.Usable().Has(h.GPUs) {
			return false
		}
	}
	if !reservation.Satisfies(p.found.Size.Request, p.at, p.found.GPU) || reservation.HitsWindow(p.at, e.wouldEnd(p)) {
		return false
	}
	return p.roomy() || !p.vacated() || e.leavesFor(p)
}

// avoids reports whether a gang cannot go on at the size that it was to have, or has
// failed on what it was to go on with, and could run elsewhere.
func (e *Engine) avoids(w *waiter, p *plan) bool {
	if w.Only > 0 && w.Only != p.found.Size.GPUs() {
		return true
	}
	r := p.found.Size.Request
	r.Avoid = w.Avoid
	r = e.placer.Relax(r)
	return slices.ContainsFunc(p.at, func(h reservation.Hold) bool {
		return slices.Contains(r.Avoid, h.Timeline.Node.ID) || !w.shape.sizes[0].Within.Has(h.Timeline.Node)
	})
}

// leavesFor reports whether one who is to make room for a plan is there still: a
// victim, or the gang itself at its old size.
func (e *Engine) leavesFor(p *plan) bool {
	return p.resizes && e.waiting[p.owner] == nil || slices.ContainsFunc(p.victims, func(v *run) bool { return v.left > 0 })
}

// roomy reports whether the nodes have the CPU and memory too. Once those have
// left who were to, only others' tasks can have taken it.
func (p *plan) roomy() bool {
	return !slices.ContainsFunc(p.at, func(h reservation.Hold) bool { return !h.Timeline.Node.Fits(cluster.Free, p.found.Size.Need) })
}

func (p *plan) free() bool { return p.vacated() && p.roomy() }

// vacated reports whether nobody holds the GPUs.
func (p *plan) vacated() bool {
	for _, h := range p.at {
		if !h.Timeline.Node.Free().Has(h.GPUs) {
			return false
		}
	}
	return true
}

// forget drops a plan.
func (e *Engine) forget(p *plan) {
	if slices.Contains(e.plans, p) {
		p.tenant.Planned -= p.more
	}
	e.plans = slices.DeleteFunc(e.plans, func(q *plan) bool { return q == p })
	if w := e.waiting[p.owner]; w != nil && w.plan == p {
		w.plan = nil
		e.look(w)
	}
	for _, v := range p.victims {
		if v.plan == p {
			v.plan = nil
		}
	}
}

// callOff drops a plan, and has the victims that have not stopped carry on.
func (e *Engine) callOff(p *plan) {
	for _, v := range p.victims {
		if v.plan == p && e.runs[v.id] == v && v.stop != nil && v.stop.Mode == Graceful {
			v.stop = nil
			e.called++
			v.ready = v.ready.Add(e.stoodFor(p))
			v.tier.index(v, -1) // it may count as loading again
			v.tier.index(v, +1)
			v.reckon(e.now)
			e.reend(v)
			e.decide(CallOff{ID: v.id, Attempt: v.attempt})
			e.forgetResize(v)
		}
	}
	e.forget(p)
}

// stoodFor is how long the victims of a plan have stood still for it.
func (e *Engine) stoodFor(p *plan) time.Duration {
	w := e.waiting[p.owner]
	if w == nil {
		return 0
	}
	return e.now.Sub(p.by.Add(-w.tier.Grace))
}

// forgetResize drops what is held for a gang that will not be resized.
func (e *Engine) forgetResize(r *run) {
	for _, p := range slices.Clone(e.plans) {
		if p.resizes && p.owner == r.id {
			e.forget(p)
		}
	}
}

// orderStop tells a run to end.
func (e *Engine) orderStop(r *run, s Stop) {
	s.ID, s.Attempt = r.id, r.attempt
	r.stop = &s
	e.ordered = true
	e.stopped++
	over := e.now
	if s.Mode == Graceful && r.spec.Checkpoint != nil {
		over = e.now.Add(r.spec.Checkpoint.Cost)
	}
	r.end = over.Add(time.Nanosecond)
	e.reend(r)
	e.decide(s)
}

// loss is what stopping a run costs, in GPU-seconds, and the mode that costs
// least.
func (e *Engine) loss(r *run, grace, reload time.Duration) (float64, Mode) {
	lost, mode := r.unsaved(e.now), Hard
	c := r.spec.Checkpoint
	if e.cfg.Policy.NoCheckpoints {
		c = nil
	}
	again := reload
	if c != nil {
		if c.Cost <= grace && c.Cost <= lost {
			lost, mode = c.Cost, Graceful
		}
		again = max(again, c.Restore)
	}
	return float64(r.size.GPUs()) * (lost + again).Seconds(), mode
}

// stopFor orders a victim to stop, or to shrink to what the preemptor leaves
// it.
func (e *Engine) stopFor(p *plan, v *run, grace time.Duration) {
	_, mode := e.loss(v, grace, 0)
	v.plan = p
	if keep := e.shrunk(v, p); keep != nil {
		e.orderStop(v, Stop{Cause: Resized, Mode: mode, For: p.owner, To: keep.Size.GPUs(), By: p.by})
		e.keep(&plan{owner: v.id, resizes: true, found: keep, at: e.calendar.HoldsOf(keep.Members), by: p.by, tenant: v.tenant})
		return
	}
	e.orderStop(v, Stop{Cause: Preempted, Mode: mode, For: p.owner, By: p.by})
}

// shrunk is the largest smaller size at which a victim can go on with what a
// plan leaves it; nil where there is none.
func (e *Engine) shrunk(v *run, p *plan) *placement.Result {
	var best *placement.Result
	for _, z := range v.shape.sizes {
		if z.GPUs() >= v.size.GPUs() || best != nil && z.GPUs() <= best.Size.GPUs() {
			continue
		}
		if place := e.remains(v.place, p, z); place != nil {
			end := e.now.Add(time.Duration(float64(v.estimate-v.progress(e.now)) * z.Slower)).UnixNano()
			if at := e.calendar.HoldsOf(place); reservation.HitsWindow(at, end) || !reservation.Satisfies(z.Request, at, v.gpu) {
				continue
			}
			best = &placement.Result{Members: place, Size: z, GPU: v.gpu, End: end}
		}
	}
	return best
}

// remains chooses members of a size from what a placement keeps besides what a plan
// takes from it, and what is out of order by now.
func (e *Engine) remains(place gang.Placement, p *plan, z placement.Size) gang.Placement {
	var out gang.Placement
	for _, m := range place {
		n := e.cluster.Node(m.Node)
		if n == nil {
			continue // of a member that was not known when the run was adopted
		}
		gpus := cluster.MaskOf(m.GPUs) & n.Usable()
		for _, h := range p.at {
			if h.Timeline.Node.ID != m.Node {
				continue
			}
			if gpus &^= h.GPUs; h.Timeline.Node.Tight() && !h.Timeline.Node.Fits(cluster.Free, p.found.Size.Need) {
				gpus = 0 // both together may be too much
			}
		}
		if gpus.Count() >= z.PerNode {
			out = append(out, gang.Member{Node: m.Node, GPUs: gpus.Lowest(z.PerNode).Indexes()})
		}
	}
	if z.Segment > 0 {
		out = e.placer.InSegments(out, z.Segment)
	}
	if len(out) < z.Members {
		return nil
	}
	return out[:z.Members]
}
