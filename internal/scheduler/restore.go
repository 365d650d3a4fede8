package scheduler

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
)

// Restore makes an engine that goes on from a snapshot, under the rules of the
// one that it was taken of. An error says what of the snapshot contradicts
// itself.
func Restore(c Config, s Snapshot) (*Engine, error) {
	nodes, err := cluster.Restore(c.Levels, s.Cluster)
	if err != nil {
		return nil, fmt.Errorf("restore an engine from a snapshot: %w", err)
	}
	e := newEngine(c, nodes)
	e.now, e.Counts, e.plans.preemptions = s.Now, s.Counts, slices.Clone(s.PlansAt)
	e.pools.Restore(s.Demand)
	e.preloader.requests.Restore(s.Requests)
	e.preloader.sweep = SweepState{s.Sweep.At, max(0, s.Sweep.Next), s.Sweep.Left}
	maps.Copy(e.models.learned, s.Loads)
	maps.Copy(e.models.learnedWakes, s.Wakes)
	x := &restoration{e: e, snapshot: s}
	x.windows()
	for _, step := range []func() error{x.tenants, x.shapes, x.runs, x.seats, x.queue, x.plans, x.claims} {
		if err := step(); err != nil {
			return nil, fmt.Errorf("restore an engine from a snapshot: %w", err)
		}
	}
	e.holdQuotas()
	return e, nil
}

// restoration turns places in lists into pointers again.
type restoration struct {
	e        *Engine
	snapshot Snapshot
	byPlace  []*shape
	running  []*run
}

func (x *restoration) windows() {
	e, m := x.e, x.e.windows
	m.planned = slices.Clone(x.snapshot.Windows)
	m.findNextChange(e.now)
	for _, spec := range x.snapshot.Shut {
		m.closed[spec.ID] = &spec
	}
	for _, n := range e.cluster.Nodes() {
		e.calendar.SetNode(n)
		m.schedule(n, e.now)
	}
}

func (x *restoration) tenants() error {
	x.e.ledger.Advance(x.snapshot.Accounted)
	for _, t := range x.snapshot.Tenants {
		x.e.ledger.Account(t.Name).SetPast(t.Past)
		x.e.ledger.Account(t.Name).SetDebt(t.Debt)
	}
	for i, t := range x.snapshot.Tiers {
		of := x.e.tierFor(Gang{Spec: &gang.Spec{Tier: t.Name}, Accepted: true})
		if of.rank != i {
			return fmt.Errorf("tier %q is number %d by priority, and number %d in the rules", t.Name, i, of.rank)
		}
		of.credit, of.blockedFor = t.Credit, time.Duration(t.BlockedFor)
		of.peaks = slices.Clone(t.Peaks)
	}
	return nil
}

func (x *restoration) shapes() error {
	for _, s := range x.snapshot.Shapes {
		if len(s.Sizes) == 0 {
			return fmt.Errorf("shape %q has no size", s.Key)
		}
		sh := &shape{key: s.Key, loadMatters: s.LoadMatters, warmup: s.Warmup, model: gang.ModelOfLaneKey(s.Model), lane: s.Model}
		x.e.models.measure(sh)
		for _, z := range s.Sizes {
			if err := x.sound(z); err != nil {
				return fmt.Errorf("shape %q: %w", s.Key, err)
			}
			sh.sizes = append(sh.sizes, z.size(x.e.cluster))
		}
		x.byPlace = append(x.byPlace, sh)
	}
	return nil
}

// sound finds what no size of a gang is. Members of none that is known yet have no
// GPUs.
func (x *restoration) sound(z SizeState) error {
	levels := len(x.e.cfg.Levels)
	switch {
	case z.Members < 0 || z.PerNode < 0 || z.PerNode > cluster.MaxGPUsPerNode || z.PerNode > 0 && z.Members == 0 || z.Segment < 0 || z.Spare < 0 || z.Spare >= max(1, z.PerNode):
		return fmt.Errorf("%d members of %d GPUs cannot be", z.Members, z.PerNode)
	case z.Require < -1 || z.Require > z.Narrowest || z.Narrowest >= levels:
		return fmt.Errorf("it is placed from level %d down to level %d, of %d", z.Require, z.Narrowest, levels)
	case !(z.Slower > 0):
		return fmt.Errorf("its run time is %g of what it is", z.Slower)
	}
	return nil
}

func (z SizeState) size(c *cluster.Cluster) placement.Size {
	return placement.Size{Request: placement.Request{
		Members: z.Members, PerNode: z.PerNode, Spare: z.Spare, GPU: z.Model, MemoryMiB: z.MemoryMiB, Need: z.Need, Require: z.Require, Narrowest: z.Narrowest,
		Warm: z.Warm, Parked: z.Parked, Avoid: z.Avoid, Within: c.Subsets(z.Within), Segment: z.Segment, NoSpot: z.NoSpot, Missing: z.Missing,
	}, Slower: z.Slower}
}

// errPlace is that of a place that a list does not have.
var errPlace = errors.New("it names a place in a list that is shorter")

func (x *restoration) shape(at int) (*shape, error) {
	if at < 0 || at >= len(x.byPlace) {
		return nil, errPlace
	}
	return x.byPlace[at], nil
}

func (x *restoration) runs() error {
	for _, r := range x.snapshot.Runs {
		sh, err := x.shape(r.Shape)
		if err == nil {
			err = x.soundRun(r)
		}
		if err != nil {
			return fmt.Errorf("attempt %d of gang %s: %w", r.Attempt, r.ID, err)
		}
		e := x.e
		of := &run{
			id: r.ID, seq: r.Seq, attempt: r.Attempt, spec: r.Spec, tier: e.tier(r.Spec.Tier), tenant: e.ledger.Account(r.Spec.Tenant), shape: sh,
			place: r.Place, size: r.Size.size(x.e.cluster), seats: make([]*seat, len(r.Place)), gpu: r.GPU, began: r.Began, ready: r.Ready, done: r.Done, rate: r.Rate,
			saved: r.Saved, reportsSaves: r.TellsSaves, estimate: r.Estimate, end: r.End, cold: r.Cold, backfilled: r.Passing,
			unconfirmed: r.Unconfirmed, slice: r.Slice, lost: r.Lost, saveCost: r.SaveCost, paced: r.Paced,
			unsavedAfter: r.UnsavedAfter, loan: r.Loan, displaced: r.Displaced, disfavor: r.Disfavor,
		}
		if of.tier == nil {
			return fmt.Errorf("attempt %d of gang %s: tier %q is not among the tiers", r.Attempt, r.ID, r.Spec.Tier)
		}
		if r.Stop != nil {
			stop := *r.Stop
			of.stop = &stop
		}
		x.running = append(x.running, of)
		if e.runs.add(of); !r.Newest && e.runs.byID[r.ID] == of {
			delete(e.runs.byID, r.ID)
		}
	}
	return nil
}

func (x *restoration) soundRun(r RunState) error {
	switch {
	case r.Spec == nil:
		return errors.New("it has no specification")
	case !(r.Rate > 0):
		return fmt.Errorf("it runs at %g times its speed", r.Rate)
	}
	return errors.Join(r.Spec.Sound(), x.sound(r.Size))
}

func (x *restoration) seats() error {
	for _, s := range x.snapshot.Seats {
		h, err := x.e.runs.vacant(s.Seat, gang.Member{Node: s.Node, GPUs: s.GPUs.Indexes()}, s.Need)
		if err == nil && s.Run != nil && (*s.Run < 0 || *s.Run >= len(x.running)) {
			err = fmt.Errorf("member %d of gang %s, attempt %d: %w", s.Seat.Member, s.Seat.ID, s.Seat.Attempt, errPlace)
		}
		if err != nil {
			return err
		}
		if s.Run == nil {
			x.e.runs.occupy(s.Seat, nil, h, time.Unix(0, s.Until))
			continue
		}
		r := x.running[*s.Run]
		if s.Seat.Member < 0 || s.Seat.Member >= len(r.seats) {
			return fmt.Errorf("member %d of gang %s, attempt %d: %w", s.Seat.Member, s.Seat.ID, s.Seat.Attempt, errPlace)
		}
		x.e.runs.occupy(s.Seat, r, h, r.freeAt())
		r.seats[s.Seat.Member].setSurcharge(s.Surcharge)
	}
	return nil
}

// queue restores who waits, and what they were told.
func (x *restoration) queue() error {
	for _, w := range x.snapshot.Waiting {
		if err := x.waiter(w); err != nil {
			return fmt.Errorf("gang %s, which waits: %w", w.Gang.ID, err)
		}
	}
	for i, t := range x.snapshot.Tiers {
		x.e.tiers[i].leader, x.e.tiers[i].kept = x.e.queue.byID[t.First], x.e.queue.byID[t.Kept]
		if k := x.e.tiers[i].kept; k != nil && k.tier != x.e.tiers[i] {
			return fmt.Errorf("gang %q keeps its position in tier %q, but is pending in another", t.Kept, t.Name)
		}
	}
	for i, r := range x.snapshot.Runs {
		for _, id := range r.Behind {
			w := x.e.queue.byID[id]
			if w == nil {
				return fmt.Errorf("attempt %d of gang %s passed gang %s, which does not wait", r.Attempt, r.ID, id)
			}
			x.running[i].overtook = append(x.running[i].overtook, w)
		}
		for _, s := range x.running[i].seats {
			if s != nil && len(r.Behind) > 0 {
				s.run.tenant.AddBackfilled(s.GPUs.Count())
			}
		}
	}
	return nil
}

func (x *restoration) waiter(s WaiterState) error {
	e := x.e
	sh, err := x.shape(s.Shape)
	switch {
	case err != nil:
		return err
	case s.Gang.Spec == nil:
		return errors.New("it has no specification")
	case s.Gang.Spec.Sound() != nil:
		return s.Gang.Spec.Sound()
	case e.queue.byID[s.Gang.ID] != nil:
		return errors.New("it is there twice")
	case e.tier(s.Gang.Spec.Tier) == nil:
		return fmt.Errorf("tier %q is not among the tiers", s.Gang.Spec.Tier)
	}
	w := &pending{
		Gang: s.Gang, tier: e.tier(s.Gang.Spec.Tier), tenant: e.ledger.Account(s.Gang.Spec.Tenant), estimate: s.Estimate,
		reviewedAt: s.ReviewedAt, draining: s.Draining, displaced: s.Displaced, expectedStart: s.ExpectedStart,
		promise: promise{s.Start, s.Since, s.Due}, pricedAt: s.PricedAt, passed: s.Passed, leading: s.Leading, wait: waitState{obstacle: obstacle{s.Code, s.For}},
	}
	w.setShape(sh)
	if w.orgLeaderSince = s.LeadsOrganization; w.leadsOrganization() {
		e.queue.orgLeaders = append(e.queue.orgLeaders, w)
	}
	if e.queue.add(w); s.Code == gang.CodeFairShare {
		w.subqueue.wait.lost, w.subqueue.class.wait.lost = true, true
	}
	return nil
}

func (x *restoration) plans() error {
	planned := make(map[*reservation.Timeline]cluster.Mask)
	for i, p := range x.snapshot.Plans {
		at, err := x.holds(p.Place)
		if err == nil {
			err = x.sound(p.Size)
		}
		for _, h := range at {
			if planned[h.Timeline]&h.GPUs != 0 && err == nil {
				err = fmt.Errorf("GPUs %v of node %s are held twice", (planned[h.Timeline] & h.GPUs).Indexes(), h.Timeline.Node.ID)
			}
			planned[h.Timeline] |= h.GPUs
		}
		if err != nil {
			return fmt.Errorf("what is held for gang %s: %w", p.Owner, err)
		}
		of := &plan{
			owner: p.Owner, resizes: p.Resizes, phase: phase(p.Phase), loan: p.Loan, target: &placement.Result{Members: p.Place, Size: p.Size.size(x.e.cluster), GPU: p.GPU, Warm: p.Warm, End: p.End},
			holds: at, made: p.Made, by: p.By, tenant: x.e.ledger.Account(p.Tenant), more: p.More,
		}
		for _, v := range p.Victims {
			if v < 0 || v >= len(x.running) {
				return fmt.Errorf("what is held for gang %s: %w", p.Owner, errPlace)
			}
			of.victims = append(of.victims, x.running[v])
		}
		if w := x.e.queue.byID[p.Owner]; w != nil && p.Begun {
			w.plan = of
		}
		for at, r := range x.snapshot.Runs {
			if r.Plan != nil && *r.Plan == i {
				x.running[at].plan = of
			}
		}
		x.e.plans.add(of)
	}
	return nil
}

func (x *restoration) holds(p gang.Placement) ([]reservation.Hold, error) {
	for _, m := range p {
		if x.e.cluster.Node(m.Node) == nil {
			return nil, fmt.Errorf("there is no node %s", m.Node)
		}
	}
	return x.e.calendar.HoldsOf(p), nil
}

func (x *restoration) claims() error {
	for _, s := range x.snapshot.Claims {
		c := &reservation.Reservation{Owner: s.Owner, Resizing: s.Run, From: s.From, Until: s.Until, Start: s.Start}
		w, r := x.e.queue.byID[s.Owner], x.e.runs.byID[s.Owner]
		if s.Run {
			w = nil
		}
		switch {
		case w != nil:
			c.Need = w.Spec.NodeNeed()
		case s.Run && r != nil:
			c.Need = r.spec.NodeNeed()
		default:
			return fmt.Errorf("gang %s has a claim, and neither waits nor runs", s.Owner)
		}
		for _, h := range s.At {
			n := x.e.cluster.Node(h.Node)
			if n == nil {
				return fmt.Errorf("gang %s has a claim on node %s, which there is not", s.Owner, h.Node)
			}
			c.Holds = append(c.Holds, reservation.Hold{Timeline: x.e.calendar.Timeline(n), GPUs: h.GPUs})
		}
		x.e.calendar.Add(c)
		if w != nil && w.plan == nil {
			c.Idle, w.reservation = c.Free(), c
			x.e.queue.reserved = append(x.e.queue.reserved, w)
		}
	}
	return nil
}
