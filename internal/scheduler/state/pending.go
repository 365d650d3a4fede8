package state

import (
	"math"
	"time"

	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/shape"
)

// Pending is a gang in the queue. While it is queued, it is in exactly one TenantLine, one ShapeClass and one
// Subqueue of its tier.
type Pending struct {
	Wait WaitState
	contract.Gang
	Tier   *Tier
	Tenant *fairshare.Account
	Shape  *shape.Shape
	Sizes  []placement.Size // the shape's sizes, with this gang's run times
	// Subqueue is nil once the gang has left the queue.
	Subqueue *Subqueue

	// Estimate covers the whole run, at the preferred size and a relative speed of 1. MinRunTime is a lower bound on
	// the remaining run time, at any size and on any GPU model.
	Estimate, MinRunTime time.Duration
	// ReviewedAt is the time of the gang's last review (preempt.Review). Draining is set if that review reserved GPUs
	// whose runs the gang will displace.
	ReviewedAt time.Time
	Draining   bool
	Displaced  Displacement
	// Arrived is when the gang entered the queue, or was last held or released.
	Arrived time.Time
	// ExpectedStart is when the gang should get its GPUs. It is set only if the gang is the first that waits for a quota.
	ExpectedStart time.Time
	// TimeAsHead is how long the gang has been the first blocked gang of its tier.
	TimeAsHead time.Duration
	// OrgHeadSince is when the gang became its organization's first blocked gang within a guarantee. It is zero for
	// other gangs.
	OrgHeadSince time.Time
	// OvertakenByGPUs counts the GPUs held by later gangs of the same organization that backfilled past this gang.
	OvertakenByGPUs int
	// TakenBy is the ID of the last order.Ordering that yielded the gang. An Ordering yields each gang only once.
	TakenBy uint64

	// Reservation is the gang's reservation from the current or the last decision, or nil.
	Reservation *reservation.Reservation
	Promise     Promise
	// PricedAt is when all of the gang's options were last priced at the front of its tier.
	PricedAt time.Time
	// SkippedLoadAt is when the gang first chose to wait for warm lanes rather than load its model, or zero.
	SkippedLoadAt time.Time
	Plan          *Plan
}

// Queued reports whether a gang, which may be nil, is still in the queue.
func (p *Pending) Queued() bool { return p != nil && p.Subqueue != nil }

// SetShape sets the shape and everything that is derived from it.
func (p *Pending) SetShape(s *shape.Shape) {
	p.Shape = s
	p.Sizes = s.SizesFor(p.Spec)
	p.MinRunTime = p.ComputeMinRunTime()
}

// MinRunTimeAt returns a lower bound on the remaining run time at a size.
func (p *Pending) MinRunTimeAt(size *placement.Size) time.Duration {
	speed := 1.0
	for _, v := range p.Shape.Speed {
		speed = max(speed, v)
	}
	return time.Duration(float64(p.Estimate-p.Done) * size.Slower / speed)
}

// ComputeMinRunTime returns the current value for MinRunTime.
func (p *Pending) ComputeMinRunTime() time.Duration {
	shortest := time.Duration(math.MaxInt64)
	for i := range p.Sizes {
		shortest = min(shortest, p.MinRunTimeAt(&p.Sizes[i]))
	}
	return shortest
}

// minBackfillRun returns a lower bound on the run time that a gang must have before a reservation in order to backfill
// on it. It covers the common case of protect.BackfillRun, so that a search can skip such gangs quickly.
func (p *Pending) minBackfillRun(c *contract.Config) time.Duration {
	if p.Spec.Estimate == 0 && p.Spec.Checkpoint == nil && c.Displaces() {
		return max(p.MinRunTime, contract.UnestimatedRun(p.Spec))
	}
	return p.MinRunTime
}

// Timing describes the remaining work for a start at now, on any nodes that the gang may take.
func (p *Pending) Timing(now time.Time) placement.Timing {
	t := p.TimingAtHome(now)
	if p.Upload != contract.UploadAtHome {
		t.Restore += p.fullDownload()
	}
	return t
}

// TimingAtHome is Timing without a download of the checkpoint.
func (p *Pending) TimingAtHome(now time.Time) placement.Timing {
	t := placement.Timing{Now: now, Model: p.Shape.Lane, Load: p.Shape.Load, Wake: p.Shape.Wake, Work: p.Estimate - p.Done, Speed: p.Shape.Speed}
	if c := p.Spec.Checkpoint; c != nil && p.Done > 0 {
		t.Restore = c.Restore
	}
	return t
}

// FewestGPUs returns the smallest size at which the gang may start.
func (p *Pending) FewestGPUs() int {
	return min(p.Sizes[0].GPUs(), p.Sizes[len(p.Sizes)-1].GPUs())
}

// ResetPosition drops the position that a gang earned as its tier's first blocked gang.
func (p *Pending) ResetPosition() {
	p.TimeAsHead = 0
	if p.Tier.StickyHead == p {
		p.Tier.StickyHead = nil
	}
}

// Phase is the rule under which a pass evaluates a gang. ByShare is the normal order within a tier. The other phases
// let a gang go ahead of higher tiers: within a guarantee, under its tier's min_share, under the flood limit, or on nodes
// that a window reserves for its tenant.
type Phase int

const (
	ByShare Phase = iota
	ByGuarantee
	ByMinShare
	ByFlood
	ByWindow
)

// Promise holds a gang's last reported start, and the state that bounds the delay from wrong estimates.
//
// Backfill relies on estimates, and a run that outlasts its estimate is not stopped, so backfill could delay a gang
// forever. To prevent that, Due records when the gang should have started. Due follows the reserved start, except
// when a gang that backfilled past this one moves the start by overrunning. A few minutes after Due, the reservation
// is closed to backfill (mustClose in package reserve).
type Promise struct {
	// Start is the reserved start, Since is when the gang first held a reservation, and Due is described above.
	Start, Since, Due time.Time
}

// ReservedStart returns the start of the gang's reservation, or the zero time if it has none.
func (p *Pending) ReservedStart() time.Time {
	if p.Reservation == nil {
		return time.Time{}
	}
	return p.Promise.Start
}

// LaneSetup returns the time to make lanes on these GPUs ready for the gang's model. Members prepare in parallel.
func (p *Pending) LaneSetup(holds []reservation.Hold, now time.Time) (longest time.Duration) {
	for i := 0; i < len(holds) && longest < p.Shape.Load; i++ {
		longest = max(longest, p.Shape.SetupOn(holds[i].Timeline.Node, holds[i].GPUs, now))
	}
	return longest
}

// Startup returns the time from a start on these GPUs to the first step.
func (p *Pending) Startup(holds []reservation.Hold, now time.Time) time.Duration {
	return max(p.LaneSetup(holds, now), p.TimingAtHome(now).Restore+p.Download(holds))
}

// IsOrgHead reports whether the gang is its organization's first blocked gang within a guarantee.
func (p *Pending) IsOrgHead() bool { return !p.OrgHeadSince.IsZero() }

// SetPlan sets the plan for which the gang waits, or nil.
func (p *Pending) SetPlan(plan *Plan) {
	p.Plan = plan
	p.InvalidateWaitReason()
}
