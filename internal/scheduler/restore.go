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
	rs := &restorer{e: e, snapshot: s}
	rs.restoreWindows()
	for _, step := range []func() error{rs.restoreTenantsAndTiers, rs.restoreShapes, rs.restoreRuns, rs.restoreSeats, rs.restoreQueue, rs.restorePlans, rs.restoreReservations} {
		if err := step(); err != nil {
			return nil, fmt.Errorf("restore an engine from a snapshot: %w", err)
		}
	}
	admit.UpdateQuotaHolds(e.state)
	return e, nil
}

// restorer rebuilds an engine's state from a snapshot, converting list indexes back to pointers.
type restorer struct {
	e         *Engine
	snapshot  Snapshot
	shapeList []*shape.Shape
	running   []*state.Run
}

func (rs *restorer) restoreWindows() {
	e := rs.e
	m := rs.e.state.Windows
	m.Planned = slices.Clone(rs.snapshot.Windows)
	m.Refresh(e.state.Now)
	for _, spec := range rs.snapshot.Shut {
		m.Closed[spec.ID] = &spec
	}
	for _, n := range e.state.Cluster.Nodes() {
		e.state.Calendar.SetNode(n)
		m.Schedule(n, e.state.Now)
	}
}

func (rs *restorer) restoreTenantsAndTiers() error {
	rs.e.state.Ledger.Advance(rs.snapshot.Accounted)
	for _, t := range rs.snapshot.Tenants {
		rs.e.state.Ledger.Account(t.Name).SetPast(t.Past)
		rs.e.state.Ledger.Account(t.Name).SetDebt(t.Debt)
	}
	for i, t := range rs.snapshot.Tiers {
		tier := rs.e.state.EnsureTier(Gang{Spec: &gang.Spec{Tier: t.Name}, Accepted: true})
		if tier.Index != i {
			return fmt.Errorf("tier %q is number %d by priority, and number %d in the rules", t.Name, i, tier.Index)
		}
		tier.Credit = t.Credit
		tier.BlockedFor = time.Duration(t.BlockedFor)
		tier.Peaks = slices.Clone(t.Peaks)
	}
	return nil
}

func (rs *restorer) restoreShapes() error {
	for _, s := range rs.snapshot.Shapes {
		if len(s.Sizes) == 0 {
			return fmt.Errorf("shape %q has no size", s.Key)
		}
		sh := &shape.Shape{Key: s.Key, LoadMatters: s.LoadMatters, Warmup: s.Warmup, Model: gang.ModelOfLaneKey(s.Model), Lane: s.Model}
		rs.e.state.Models.SetTimes(sh)
		for _, size := range s.Sizes {
			if err := rs.validateSize(size); err != nil {
				return fmt.Errorf("shape %q: %w", s.Key, err)
			}
			sh.Sizes = append(sh.Sizes, size.size(rs.e.state.Cluster))
		}
		rs.shapeList = append(rs.shapeList, sh)
	}
	return nil
}

// validateSize returns an error if no gang could have the size. PerNode may be 0, which means that the member size is
// not known yet.
func (rs *restorer) validateSize(size SizeState) error {
	levels := len(rs.e.state.Config.Levels)
	switch {
	case size.Members < 0 || size.PerNode < 0 || size.PerNode > cluster.MaxGPUsPerNode || size.PerNode > 0 && size.Members == 0 || size.Segment < 0 || size.Spare < 0 || size.Spare >= max(1, size.PerNode):
		return fmt.Errorf("%d members of %d GPUs cannot be", size.Members, size.PerNode)
	case size.Require < -1 || size.Require > size.Narrowest || size.Narrowest >= levels:
		return fmt.Errorf("it is placed from level %d down to level %d, of %d", size.Require, size.Narrowest, levels)
	case !(size.Slower > 0):
		return fmt.Errorf("its run time is %g of what it is", size.Slower)
	}
	return nil
}

func (s SizeState) size(c *cluster.Cluster) placement.Size {
	return placement.Size{Request: placement.Request{
		Members: s.Members, PerNode: s.PerNode, Spare: s.Spare, GPU: s.Model, MemoryMiB: s.MemoryMiB, Need: s.Need, Require: s.Require, Narrowest: s.Narrowest,
		Warm: s.Warm, Parked: s.Parked, Avoid: s.Avoid, Within: c.Subsets(s.Within), Home: s.Home,
		Segment: s.Segment, NoSpot: s.NoSpot, Missing: s.Missing,
	}, Slower: s.Slower}
}

// errIndexRange means that a snapshot has an index that is out of range.
var errIndexRange = errors.New("it names a place in a list that is shorter")

func (rs *restorer) shape(at int) (*shape.Shape, error) {
	if at < 0 || at >= len(rs.shapeList) {
		return nil, errIndexRange
	}
	return rs.shapeList[at], nil
}

func (rs *restorer) restoreRuns() error {
	for _, r := range rs.snapshot.Runs {
		sh, err := rs.shape(r.Shape)
		if err == nil {
			err = rs.validateRun(r)
		}
		if err != nil {
			return fmt.Errorf("attempt %d of gang %s: %w", r.Attempt, r.ID, err)
		}
		e := rs.e
		run := &state.Run{
			ID: r.ID, Seq: r.Seq, Attempt: r.Attempt, Spec: r.Spec, Tier: e.state.Tier(r.Spec.Tier), Tenant: e.state.Ledger.Account(r.Spec.Tenant), Shape: sh,
			Place: r.Place, Size: r.Size.size(rs.e.state.Cluster), Seats: make([]*state.Seat, len(r.Place)), GPU: r.GPU, Began: r.Began, Ready: r.Ready, Done: r.Done, Rate: r.Rate,
			Saved: r.Saved, ReportsSaves: r.TellsSaves, Estimate: r.Estimate, End: r.End, Cold: r.Cold, Backfilled: r.Passing,
			Unconfirmed: r.Unconfirmed, Slice: r.Slice, Lost: r.Lost, SaveCost: r.SaveCost, EstimateFromProgress: r.Paced,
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
		rs.running = append(rs.running, run)
		protect.SetProtection(run)
		e.state.Runs.Add(run)
		if !r.Newest && e.state.Runs.ByID[r.ID] == run {
			delete(e.state.Runs.ByID, r.ID)
		}
	}
	return nil
}

func (rs *restorer) validateRun(r RunState) error {
	switch {
	case r.Spec == nil:
		return errors.New("it has no specification")
	case !(r.Rate > 0):
		return fmt.Errorf("it runs at %g times its speed", r.Rate)
	}
	return errors.Join(r.Spec.ValidateStored(), rs.validateSize(r.Size))
}

func (rs *restorer) restoreSeats() error {
	for _, s := range rs.snapshot.Seats {
		h, err := rs.e.state.Runs.VacantHolding(s.Seat, gang.Member{Node: s.Node, GPUs: s.GPUs.Indexes()}, s.Need)
		if err == nil && s.Run != nil && (*s.Run < 0 || *s.Run >= len(rs.running)) {
			err = fmt.Errorf("member %d of gang %s, attempt %d: %w", s.Seat.Member, s.Seat.ID, s.Seat.Attempt, errIndexRange)
		}
		if err != nil {
			return err
		}
		if s.Run == nil {
			rs.e.state.Runs.Occupy(s.Seat, nil, h, time.Unix(0, s.Until))
			continue
		}
		r := rs.running[*s.Run]
		if s.Seat.Member < 0 || s.Seat.Member >= len(r.Seats) {
			return fmt.Errorf("member %d of gang %s, attempt %d: %w", s.Seat.Member, s.Seat.ID, s.Seat.Attempt, errIndexRange)
		}
		rs.e.state.Runs.Occupy(s.Seat, r, h, r.FreeAt())
		r.Seats[s.Seat.Member].SetSurcharge(s.Surcharge)
	}
	return nil
}

// restoreQueue restores the pending gangs, with their last reported wait codes and reservations.
func (rs *restorer) restoreQueue() error {
	for _, waiter := range rs.snapshot.Waiting {
		if err := rs.restorePendingGang(waiter); err != nil {
			return fmt.Errorf("gang %s, which waits: %w", waiter.Gang.ID, err)
		}
	}
	for i, t := range rs.snapshot.Tiers {
		rs.e.state.Tiers[i].Head = rs.e.state.Queue.ByID[t.First]
		rs.e.state.Tiers[i].StickyHead = rs.e.state.Queue.ByID[t.Kept]
		if k := rs.e.state.Tiers[i].StickyHead; k != nil && k.Tier != rs.e.state.Tiers[i] {
			return fmt.Errorf("gang %q keeps its position in tier %q, but is pending in another", t.Kept, t.Name)
		}
	}
	for i, r := range rs.snapshot.Runs {
		for _, id := range r.Behind {
			waiter := rs.e.state.Queue.ByID[id]
			if waiter == nil {
				return fmt.Errorf("attempt %d of gang %s passed gang %s, which does not wait", r.Attempt, r.ID, id)
			}
			rs.running[i].Overtook = append(rs.running[i].Overtook, waiter)
		}
		for _, s := range rs.running[i].Seats {
			if s != nil && len(r.Behind) > 0 {
				s.Run.Tenant.AddBackfilled(s.GPUs.Count())
			}
		}
	}
	return nil
}

func (rs *restorer) restorePendingGang(s WaiterState) error {
	e := rs.e
	sh, err := rs.shape(s.Shape)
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
	pending := &state.Pending{
		Gang: s.Gang, Tier: e.state.Tier(s.Gang.Spec.Tier), Tenant: e.state.Ledger.Account(s.Gang.Spec.Tenant), Estimate: s.Estimate,
		ReviewedAt: s.ReviewedAt, Draining: s.Draining, Displaced: s.Displaced, ExpectedStart: s.ExpectedStart, Arrived: s.Arrived,
		Promise: state.Promise{Start: s.Start, Since: s.Since, Due: s.Due}, PricedAt: s.PricedAt, OvertakenByGPUs: s.Passed, TimeAsHead: s.Leading, Wait: state.WaitState{Obstacle: state.Obstacle{Code: s.Code, By: s.For}},
	}
	pending.SetShape(sh)
	pending.SkippedLoadAt = s.SkippedLoadAt
	pending.OrgHeadSince = s.LeadsOrganization
	if pending.IsOrgHead() {
		e.state.Queue.OrgHeads = append(e.state.Queue.OrgHeads, pending)
	}
	e.state.Queue.Add(pending)
	if s.Code == client.WaitFairShare {
		pending.Subqueue.TenantReason.LostToOtherTenant = true
		pending.Subqueue.Class.SharedReason.LostToOtherTenant = true
	}
	return nil
}

func (rs *restorer) restorePlans() error {
	planned := make(map[*reservation.Timeline]cluster.Mask)
	for i, p := range rs.snapshot.Plans {
		at, err := rs.holds(p.Place)
		if err == nil {
			err = rs.validateSize(p.Size)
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
			Owner: p.Owner, Resizes: p.Resizes, Phase: state.Phase(p.Phase), Loan: p.Loan, Target: &placement.Result{Members: p.Place, Size: p.Size.size(rs.e.state.Cluster), GPU: p.GPU, Warm: p.Warm, End: p.End},
			Holds: at, CreatedAt: p.Made, GraceEnd: p.By, Tenant: rs.e.state.Ledger.Account(p.Tenant), AddedGPUs: p.More,
		}
		for _, v := range p.Victims {
			if v < 0 || v >= len(rs.running) {
				return fmt.Errorf("what is held for gang %s: %w", p.Owner, errIndexRange)
			}
			plan.Victims = append(plan.Victims, rs.running[v])
		}
		if pending := rs.e.state.Queue.ByID[p.Owner]; pending != nil && p.Begun {
			pending.Plan = plan
		}
		for at, r := range rs.snapshot.Runs {
			if r.Plan != nil && *r.Plan == i {
				rs.running[at].Plan = plan
			}
		}
		rs.e.state.Plans.Add(plan)
	}
	return nil
}

func (rs *restorer) holds(p gang.Placement) ([]reservation.Hold, error) {
	for _, m := range p {
		if rs.e.state.Cluster.Node(m.Node) == nil {
			return nil, fmt.Errorf("there is no node %s", m.Node)
		}
	}
	return rs.e.state.Calendar.HoldsOf(p), nil
}

func (rs *restorer) restoreReservations() error {
	for _, s := range rs.snapshot.Claims {
		c := &reservation.Reservation{Owner: s.Owner, Resizing: s.Run, From: s.From, Until: s.Until, Start: s.Start}
		pending := rs.e.state.Queue.ByID[s.Owner]
		r := rs.e.state.Runs.ByID[s.Owner]
		if s.Run {
			pending = nil
		}
		switch {
		case pending != nil:
			c.Need = pending.Spec.NodeNeed()
		case s.Run && r != nil:
			c.Need = r.Spec.NodeNeed()
		default:
			return fmt.Errorf("gang %s has a claim, and neither waits nor runs", s.Owner)
		}
		for _, h := range s.At {
			n := rs.e.state.Cluster.Node(h.Node)
			if n == nil {
				return fmt.Errorf("gang %s has a claim on node %s, which there is not", s.Owner, h.Node)
			}
			c.Holds = append(c.Holds, reservation.Hold{Timeline: rs.e.state.Calendar.Timeline(n), GPUs: h.GPUs})
		}
		rs.e.state.Calendar.Add(c)
		if pending != nil && pending.Plan == nil {
			c.Idle = c.FreeGPUs()
			pending.Reservation = c
			rs.e.state.Queue.Reserved = append(rs.e.state.Queue.Reserved, pending)
		}
	}
	return nil
}
