package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/stage/place"
	"github.com/gangd/gangd/internal/scheduler/stage/preempt"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// During a tenant window, a pass first offers the reserved nodes to the admitted tenants' gangs. They take the free
// GPUs there, and stop intruders, which are the runs of other tenants. A gang that cannot start this way keeps its
// usual place in the queue, so a window gives no precedence on other nodes. Among the admitted tenants, the usual
// rules decide who preempts whom.

// maxBlockedInWindow is the number of blocked gangs after which a pass stops offering a window's nodes.
const maxBlockedInWindow = 8

// fillTenantWindows starts admitted gangs on the nodes of each active tenant window.
func (p passRunner) fillTenantWindows() {
	for w := range p.Engine.ActiveTenantWindows() {
		f := windowFiller{passRunner: p, window: w, nodes: p.Engine.NodesOf(w)}
		f.hasOtherWindows = slices.ContainsFunc(f.nodes.List, func(n *cluster.Node) bool { return len(p.Engine.Calendar.Timeline(n).Windows()) > 1 })
		for f.advance() {
		}
	}
}

// evaluateWindowHeads evaluates a tier's window heads that are behind its front, so that they get reservations.
func (p passRunner) evaluateWindowHeads(t *state.Tier) {
	for _, pending := range p.WindowHeads {
		if pending.Tier == t && p.BlocksAll == nil && p.Order.Remains(pending) {
			p.evaluate(p.Order.Take(pending), state.ByShare)
		}
	}
}

// windowFiller offers the nodes of one window to the gangs that it admits, for one pass.
type windowFiller struct {
	passRunner
	window *Window
	nodes  state.WindowNodes
	// hasOtherWindows is set if any of the nodes has another window too.
	hasOtherWindows bool
	// awaitsLanes holds the gangs that could start, but wait for warm lanes instead.
	awaitsLanes map[*state.Pending]bool
}

// advance finds the first admitted gang that can have GPUs, and reports whether there was one. The first blocked gang
// becomes the window's head. A later gang may pass it only if that gang ends before any obstacle of the head does.
func (f *windowFiller) advance() bool {
	gangs := f.candidates()
	if len(gangs) == 0 {
		return false
	}
	e := f.Engine
	intruders, nextRelease := f.survey()
	var head *state.Pending
	blocked := 0
	for _, pending := range gangs {
		if blocked == maxBlockedInWindow || head != nil && reservation.After(e.Now.UnixNano(), pending.MinRunTime) > nextRelease {
			continue
		}
		c := place.NewChooser(f.Pass, pending, state.ByWindow)
		c.Front = false
		sizes := f.sizesOnNodes(c)
		if len(sizes) == 0 || head != nil && reservation.After(e.Now.UnixNano(), longestHold(c)) > nextRelease {
			f.LeftWaiting = true
			continue
		}
		f.choose(c, sizes, intruders)
		switch {
		case c.Best == nil:
			head = cmp.Or(head, pending)
			blocked++
			f.LeftWaiting = true
			continue
		case c.SkipLoad():
			f.deferForLanes(pending)
		case c.Best.Action == place.StartNow:
			f.startGang(pending, withoutWindow(c.Adjust(c.Best.Target), pending), state.ByWindow)
		default:
			c.Best.Target = withoutWindow(c.Best.Target, pending)
			preempt.Begin(f.Pass, pending, c.Best, state.ByWindow)
		}
		return true
	}
	if head != nil {
		f.WindowHeads = append(f.WindowHeads, head)
	}
	return false
}

// candidates lists the first gang of each admitted tenant, tier and shape, by tier and fair share.
func (f *windowFiller) candidates() (gangs []*state.Pending) {
	ready := func(pending *state.Pending) bool {
		return !f.awaitsLanes[pending] && !pending.Spec.Warmup && admit.WaitsForGPUs(f.Engine, pending) && !admit.OverQuota(pending)
	}
	for _, t := range f.Engine.Tiers {
		ahead := len(gangs)
		for _, c := range t.ShapeClasses {
			q := c.Subqueues[0] // An admitted tenant shares no shape with another tenant.
			if !f.window.Admits(q.Tenant.Name) {
				continue
			}
			if at := slices.IndexFunc(q.All()[:min(len(q.All()), contract.MaxLookahead)], ready); at >= 0 {
				gangs = append(gangs, q.All()[at])
			}
		}
		slices.SortFunc(gangs[ahead:], func(a, b *state.Pending) int { return f.Order.SortKeyOf(a).Compare(f.Order.SortKeyOf(b)) })
	}
	return gangs
}

func (f *windowFiller) deferForLanes(pending *state.Pending) {
	if f.awaitsLanes == nil {
		f.awaitsLanes = make(map[*state.Pending]bool)
	}
	f.awaitsLanes[pending] = true
	f.LeftWaiting = true
}

// survey returns the intruders that can be stopped, and when the first other run or plan on the nodes is expected to end.
func (f *windowFiller) survey() (intruders []*state.Run, nextRelease int64) {
	e := f.Engine
	nextRelease = reservation.Never
	for r := range e.RunsIn(f.window) {
		if r.Stop == nil && !r.Spec.Pinned && protect.Intrudes(e, r, f.window.Tenants[0]) {
			intruders = append(intruders, r)
		} else if r.Plan == nil {
			nextRelease = min(nextRelease, r.End.UnixNano())
		}
	}
	for _, plan := range e.Plans.All {
		if slices.ContainsFunc(plan.Holds, func(h reservation.Hold) bool { return f.nodes.Set.Has(h.Timeline.Node) }) {
			nextRelease = min(nextRelease, plan.Target.End)
		}
	}
	return intruders, nextRelease
}

// longestHold returns how long a gang must be expected to run, at its slowest size.
func longestHold(c *place.Chooser) time.Duration {
	e := c.Engine
	hold := c.Access.MinHold
	for i := range c.Sizes {
		hold = max(hold, e.TimeAt(e.Shapes.LatestEnd(c.Timing, &c.Sizes[i], 0)).Sub(e.Now))
	}
	return hold
}

// sizesOnNodes restricts a gang's sizes to the window's nodes. It omits the sizes that could not run there even if the
// nodes were idle, for example because of a later window.
func (f *windowFiller) sizesOnNodes(c *place.Chooser) (sizes []placement.Size) {
	e := f.Engine
	for _, size := range c.Sizes {
		size.Request = e.Placer.RelaxAvoid(size.Request)
		size.Within = append(slices.Clone(size.Within), f.nodes.Set)
		open := size.Request
		if f.hasOtherWindows {
			run := e.SpanUntil(e.Now.Add(c.Gang.MinRunTimeAt(&size)).UnixNano())
			unobstructed := e.Calendar.NodesWhere(func(tl *reservation.Timeline) bool { return !tl.HitsWindow(c.Access, run) })
			open.Within = append(slices.Clone(size.Within), unobstructed)
		}
		if size.PerNode > 0 && e.Placer.Fits(open, cluster.Usable) {
			sizes = append(sizes, size)
		}
	}
	return sizes
}

// choose sets c.Best to a start or a preemption at the first size that has one. It prefers free GPUs on any other
// nodes to a preemption that would destroy much work.
func (f *windowFiller) choose(c *place.Chooser, sizes []placement.Size, intruders []*state.Run) {
	anywhere := c.Sizes
	for i := 0; i < len(sizes) && c.Best == nil; i++ {
		c.Sizes = sizes[i : i+1]
		offerStarts(c)
		if c.Best == nil && len(intruders) > 0 {
			preempt.OfferWindowPreemption(c, sizes[i], intruders)
		}
	}
	losesMuch := func(v *protect.Victim) bool { return v.Mode == Hard && v.Wasted >= contract.MaxWait }
	if destructive := c.Best; destructive != nil && slices.ContainsFunc(destructive.Victims, losesMuch) {
		c.Best = nil
		c.Sizes = anywhere
		offerStarts(c)
		c.Best = cmp.Or(c.Best, destructive)
	}
}

func offerStarts(c *place.Chooser) {
	c.OfferHome()
	for _, from := range []place.Source{place.OnWarm, place.OnParked, place.Anywhere} {
		c.EachSize(true, from, c.OfferStart)
	}
}

// withoutWindow removes the restriction to a window's nodes from a placement, which may outlast the window.
func withoutWindow(placed *placement.Result, pending *state.Pending) *placement.Result {
	placed.Size.Within = pending.Sizes[0].Within
	return placed
}
