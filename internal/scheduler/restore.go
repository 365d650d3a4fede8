package scheduler

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/preload"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/shape"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Restore returns an engine that continues from a snapshot. c must be the configuration under which the snapshot was
// taken. An error describes an inconsistency in the snapshot.
func Restore(c Config, s Snapshot) (*Engine, error) {
	nodes, err := cluster.Restore(c.Levels, s.Cluster)
	if err != nil {
		return nil, fmt.Errorf("restore an engine from a snapshot: %w", err)
	}
	e := newEngine(c, nodes)
	e.state.Now = s.Now
	e.state.Counts = s.Counts
	e.state.Plans.Preemptions = slices.Clone(s.PlansAt)
	e.state.Pools.Restore(s.Demand)
	e.preloader.Requests.Restore(s.Requests)
	e.preloader.Sweep = preload.SweepState{At: s.Sweep.At, Next: max(0, s.Sweep.Next), Left: s.Sweep.Left}
	maps.Copy(e.state.Models.Learned, s.Loads)
	maps.Copy(e.state.Models.LearnedWakes, s.Wakes)
	x := &restorer{e: e, snapshot: s}
	x.windows()
	for _, step := range []func() error{x.tenants, x.shapes, x.runs, x.seats, x.queue, x.plans, x.reservations} {
		if err := step(); err != nil {
			return nil, fmt.Errorf("restore an engine from a snapshot: %w", err)
		}
	}
	admit.HoldQuotas(e.state)
	return e, nil
}

// restorer rebuilds an engine's state from a snapshot, converting list indexes back to pointers.
type restorer struct {
	e         *Engine
	snapshot  Snapshot
	shapeList []*shape.Shape
	running   []*state.Run
}

func (x *restorer) windows() {
	e := x.e
	m := x.e.state.Windows
	m.Planned = slices.Clone(x.snapshot.Windows)
	m.FindNextChange(e.state.Now)
	for _, spec := range x.snapshot.Shut {
		m.Closed[spec.ID] = &spec
	}
	for _, n := range e.state.Cluster.Nodes() {
		e.state.Calendar.SetNode(n)
		m.Schedule(n, e.state.Now)
	}
}

func (x *restorer) tenants() error {
	x.e.state.Ledger.Advance(x.snapshot.Accounted)
	for _, t := range x.snapshot.Tenants {
		x.e.state.Ledger.Account(t.Name).SetPast(t.Past)
		x.e.state.Ledger.Account(t.Name).SetDebt(t.Debt)
	}
	for i, t := range x.snapshot.Tiers {
		tier := x.e.state.TierFor(Gang{Spec: &gang.Spec{Tier: t.Name}, Accepted: true})
		if tier.Rank != i {
			return fmt.Errorf("tier %q is number %d by priority, and number %d in the rules", t.Name, i, tier.Rank)
		}
		tier.Credit = t.Credit
		tier.BlockedFor = time.Duration(t.BlockedFor)
		tier.Peaks = slices.Clone(t.Peaks)
	}
	return nil
}

func (x *restorer) shapes() error {
	for _, s := range x.snapshot.Shapes {
		if len(s.Sizes) == 0 {
			return fmt.Errorf("shape %q has no size", s.Key)
		}
		sh := &shape.Shape{Key: s.Key, LoadMatters: s.LoadMatters, Warmup: s.Warmup, Model: gang.ModelOfLaneKey(s.Model), Lane: s.Model}
		x.e.state.Models.Measure(sh)
		for _, z := range s.Sizes {
			if err := x.validateSize(z); err != nil {
				return fmt.Errorf("shape %q: %w", s.Key, err)
			}
			sh.Sizes = append(sh.Sizes, z.size(x.e.state.Cluster))
		}
		x.shapeList = append(x.shapeList, sh)
	}
	return nil
}

// validateSize returns an error if no gang could have the size. PerNode may be 0, which means that the member size is
// not known yet.
func (x *restorer) validateSize(z SizeState) error {
	levels := len(x.e.state.Config.Levels)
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
		Warm: z.Warm, Parked: z.Parked, Avoid: z.Avoid, Within: c.Subsets(z.Within), Home: z.Home,
		Segment: z.Segment, NoSpot: z.NoSpot, Missing: z.Missing,
	}, Slower: z.Slower}
}

// errIndexRange means that a snapshot has an index that is out of range.
var errIndexRange = errors.New("it names a place in a list that is shorter")

func (x *restorer) shape(at int) (*shape.Shape, error) {
	if at < 0 || at >= len(x.shapeList) {
		return nil, errIndexRange
	}
	return x.shapeList[at], nil
}

func (x *restorer) runs() error {
	for _, r := range x.snapshot.Runs {
		sh, err := x.shape(r.Shape)
		if err == nil {
			err = x.validateRun(r)
		}
		if err != nil {
			return fmt.Errorf("attempt %d of gang %s: %w", r.Attempt, r.ID, err)
		}
		e := x.e
		run := &state.Run{
			ID: r.ID, Seq: r.Seq, Attempt: r.Attempt, Spec: r.Spec, Tier: e.state.Tier(r.Spec.Tier), Tenant: e.state.Ledger.Account(r.Spec.Tenant), Shape: sh,
			Place: r.Place, Size: r.Size.size(x.e.state.Cluster), Seats: make([]*state.Seat, len(r.Place)), GPU: r.GPU, Began: r.Began, Ready: r.Ready, Done: r.Done, Rate: r.Rate,
			Saved: r.Saved, ReportsSaves: r.TellsSaves, Estimate: r.Estimate, End: r.End, Cold: r.Cold, Backfilled: r.Passing,
			Unconfirmed: r.Unconfirmed, Slice: r.Slice, Lost: r.Lost, SaveCost: r.SaveCost, Paced: r.Paced,
			UnsavedAfter: r.UnsavedAfter, Handover: r.Handover, Loan: r.Loan, Displaced: r.Displaced, Disfavor: r.Disfavor,
			UploadTime: r.UploadTime, Download: r.Download,
		}
		if run.Tier == nil {
			return fmt.Errorf("attempt %d of gang %s: tier %q is not among the tiers", r.Attempt, r.ID, r.Spec.Tier)
		}
		if r.Stop != nil {
			stop := *r.Stop
			run.Stop = &stop
		}
		x.running = append(x.running, run)
		protect.Protect(run)
		e.state.Runs.Add(run)
		if !r.Newest && e.state.Runs.ByID[r.ID] == run {
			delete(e.state.Runs.ByID, r.ID)
		}
	}
	return nil
}

func (x *restorer) validateRun(r RunState) error {
	switch {
	case r.Spec == nil:
		return errors.New("it has no specification")
	case !(r.Rate > 0):
		return fmt.Errorf("it runs at %g times its speed", r.Rate)
	}
	return errors.Join(r.Spec.ValidateStored(), x.validateSize(r.Size))
}

func (x *restorer) seats() error {
	for _, s := range x.snapshot.Seats {
		h, err := x.e.state.Runs.Vacant(s.Seat, gang.Member{Node: s.Node, GPUs: s.GPUs.Indexes()}, s.Need)
		if err == nil && s.Run != nil && (*s.Run < 0 || *s.Run >= len(x.running)) {
			err = fmt.Errorf("member %d of gang %s, attempt %d: %w", s.Seat.Member, s.Seat.ID, s.Seat.Attempt, errIndexRange)
		}
		if err != nil {
			return err
		}
		if s.Run == nil {
			x.e.state.Runs.Occupy(s.Seat, nil, h, time.Unix(0, s.Until))
			continue
		}
		r := x.running[*s.Run]
		if s.Seat.Member < 0 || s.Seat.Member >= len(r.Seats) {
			return fmt.Errorf("member %d of gang %s, attempt %d: %w", s.Seat.Member, s.Seat.ID, s.Seat.Attempt, errIndexRange)
		}
		x.e.state.Runs.Occupy(s.Seat, r, h, r.FreeAt())
		r.Seats[s.Seat.Member].SetSurcharge(s.Surcharge)
	}
	return nil
}

// queue restores the pending gangs, with their last reported wait codes and reservations.
func (x *restorer) queue() error {
	for _, w := range x.snapshot.Waiting {
		if err := x.pendingGang(w); err != nil {
			return fmt.Errorf("gang %s, which waits: %w", w.Gang.ID, err)
		}
	}
	for i, t := range x.snapshot.Tiers {
		x.e.state.Tiers[i].Leader = x.e.state.Queue.ByID[t.First]
		x.e.state.Tiers[i].Kept = x.e.state.Queue.ByID[t.Kept]
		if k := x.e.state.Tiers[i].Kept; k != nil && k.Tier != x.e.state.Tiers[i] {
			return fmt.Errorf("gang %q keeps its position in tier %q, but is pending in another", t.Kept, t.Name)
		}
	}
	for i, r := range x.snapshot.Runs {
		for _, id := range r.Behind {
			w := x.e.state.Queue.ByID[id]
			if w == nil {
				return fmt.Errorf("attempt %d of gang %s passed gang %s, which does not wait", r.Attempt, r.ID, id)
			}
			x.running[i].Overtook = append(x.running[i].Overtook, w)
		}
		for _, s := range x.running[i].Seats {
			if s != nil && len(r.Behind) > 0 {
				s.Run.Tenant.AddBackfilled(s.GPUs.Count())
			}
		}
	}
	return nil
}

func (x *restorer) pendingGang(s WaiterState) error {
	e := x.e
	sh, err := x.shape(s.Shape)
	switch {
	case err != nil:
		return err
	case s.Gang.Spec == nil:
		return errors.New("it has no specification")
	case s.Gang.Spec.ValidateStored() != nil:
		return s.Gang.Spec.ValidateStored()
	case e.state.Queue.ByID[s.Gang.ID] != nil:
		return errors.New("it is there twice")
	case e.state.Tier(s.Gang.Spec.Tier) == nil:
		return fmt.Errorf("tier %q is not among the tiers", s.Gang.Spec.Tier)
	}
	w := &state.Pending{
		Gang: s.Gang, Tier: e.state.Tier(s.Gang.Spec.Tier), Tenant: e.state.Ledger.Account(s.Gang.Spec.Tenant), Estimate: s.Estimate,
		ReviewedAt: s.ReviewedAt, Draining: s.Draining, Displaced: s.Displaced, ExpectedStart: s.ExpectedStart, Arrived: s.Arrived,
		Promise: state.Promise{Start: s.Start, Since: s.Since, Due: s.Due}, PricedAt: s.PricedAt, Passed: s.Passed, Leading: s.Leading, Wait: state.WaitState{Obstacle: state.Obstacle{Code: s.Code, By: s.For}},
	}
	w.SetShape(sh)
	w.OrgLeaderSince = s.LeadsOrganization
	if w.LeadsOrganization() {
		e.state.Queue.OrgLeaders = append(e.state.Queue.OrgLeaders, w)
	}
	e.state.Queue.Add(w)
	if s.Code == client.WaitFairShare {
		w.Subqueue.Wait.Lost = true
		w.Subqueue.Class.Wait.Lost = true
	}
	return nil
}

func (x *restorer) plans() error {
	planned := make(map[*reservation.Timeline]cluster.Mask)
	for i, p := range x.snapshot.Plans {
		at, err := x.holds(p.Place)
		if err == nil {
			err = x.validateSize(p.Size)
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
		plan := &state.Plan{
			Owner: p.Owner, Resizes: p.Resizes, Phase: state.Phase(p.Phase), Loan: p.Loan, Target: &placement.Result{Members: p.Place, Size: p.Size.size(x.e.state.Cluster), GPU: p.GPU, Warm: p.Warm, End: p.End},
			Holds: at, Made: p.Made, By: p.By, Tenant: x.e.state.Ledger.Account(p.Tenant), More: p.More,
		}
		for _, v := range p.Victims {
			if v < 0 || v >= len(x.running) {
				return fmt.Errorf("what is held for gang %s: %w", p.Owner, errIndexRange)
			}
			plan.Victims = append(plan.Victims, x.running[v])
		}
		if w := x.e.state.Queue.ByID[p.Owner]; w != nil && p.Begun {
			w.Plan = plan
		}
		for at, r := range x.snapshot.Runs {
			if r.Plan != nil && *r.Plan == i {
				x.running[at].Plan = plan
			}
		}
		x.e.state.Plans.Add(plan)
	}
	return nil
}

func (x *restorer) holds(p gang.Placement) ([]reservation.Hold, error) {
	for _, m := range p {
		if x.e.state.Cluster.Node(m.Node) == nil {
			return nil, fmt.Errorf("there is no node %s", m.Node)
		}
	}
	return x.e.state.Calendar.HoldsOf(p), nil
}

func (x *restorer) reservations() error {
	for _, s := range x.snapshot.Claims {
		c := &reservation.Reservation{Owner: s.Owner, Resizing: s.Run, From: s.From, Until: s.Until, Start: s.Start}
		w := x.e.state.Queue.ByID[s.Owner]
		r := x.e.state.Runs.ByID[s.Owner]
		if s.Run {
			w = nil
		}
		switch {
		case w != nil:
			c.Need = w.Spec.NodeNeed()
		case s.Run && r != nil:
			c.Need = r.Spec.NodeNeed()
		default:
			return fmt.Errorf("gang %s has a claim, and neither waits nor runs", s.Owner)
		}
		for _, h := range s.At {
			n := x.e.state.Cluster.Node(h.Node)
			if n == nil {
				return fmt.Errorf("gang %s has a claim on node %s, which there is not", s.Owner, h.Node)
			}
			c.Holds = append(c.Holds, reservation.Hold{Timeline: x.e.state.Calendar.Timeline(n), GPUs: h.GPUs})
		}
		x.e.state.Calendar.Add(c)
		if w != nil && w.Plan == nil {
			c.Idle = c.Free()
			w.Reservation = c
			x.e.state.Queue.Reserved = append(x.e.state.Queue.Reserved, w)
		}
	}
	return nil
}
