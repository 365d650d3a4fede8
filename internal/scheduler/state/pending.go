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

// Pending is a gang in the queue.
type Pending struct {
	Wait WaitState
	contract.Gang
	Tier   *Tier
	Tenant *fairshare.Account
	Shape  *shape.Shape
	Sizes  []placement.Size // those of the shape, with this gang's run times
	// Subqueue is nil once the gang has left the queue.
	Subqueue *Subqueue

	// Estimate covers the whole run, at the preferred size and speed 1. shortest is a lower
	// bound on the remaining run time, at any size and on any GPU model.
	Estimate, Shortest time.Duration
	// ReviewedAt is the time of its last review. draining is set if that reserved GPUs whose runs it will displace.
	ReviewedAt time.Time
	Draining   bool
	Displaced  Displacement
	// Arrived is when it entered the queue, or was last released.
	Arrived time.Time
	// ExpectedStart is when it should get its GPUs, if it is first in a quota.
	ExpectedStart time.Time
	// Leading is how long it has been the first blocked gang of its tier.
	Leading time.Duration
	// OrgLeaderSince is zero unless it is its organization's leader.
	OrgLeaderSince time.Time
	// Passed counts the GPUs held by later gangs of its organization that backfilled past it.
	Passed int
	// Turn identifies the last ordering of the queue that yielded it.
	Turn uint64

	// Reservation is nil unless it held one in the last decision, or holds one in this.
	Reservation *reservation.Reservation
	Promise     Promise
	// PricedAt is when all its options were last priced at the front of its tier.
	PricedAt time.Time
	Plan     *Plan
}

// Queued reports whether a gang, which may be nil, is still in the queue.
func (w *Pending) Queued() bool { return w != nil && w.Subqueue != nil }

// SetShape sets the shape and everything that is derived from it.
func (w *Pending) SetShape(s *shape.Shape) {
	w.Shape = s
	w.Sizes = s.SizesFor(w.Spec)
	w.Shortest = w.ShortestRun()
}

// ShortestAt is a lower bound on the remaining run time at a size.
func (w *Pending) ShortestAt(z *placement.Size) time.Duration {
	speed := 1.0
	for _, v := range w.Shape.Speed {
		speed = max(speed, v)
	}
	return time.Duration(float64(w.Estimate-w.Done) * z.Slower / speed)
}

// ShortestRun computes Shortest.
func (w *Pending) ShortestRun() time.Duration {
	shortest := time.Duration(math.MaxInt64)
	for i := range w.Sizes {
		shortest = min(shortest, w.ShortestAt(&w.Sizes[i]))
	}
	return shortest
}

// Timing describes the remaining work for a start at now, on any nodes that the gang may take.
func (w *Pending) Timing(now time.Time) placement.Timing {
	t := w.TimingAtHome(now)
	if w.Upload != contract.UploadAtHome {
		t.Restore += w.fullDownload()
	}
	return t
}

// TimingAtHome is Timing without a download of the checkpoint.
func (w *Pending) TimingAtHome(now time.Time) placement.Timing {
	t := placement.Timing{Now: now, Model: w.Shape.Lane, Load: w.Shape.Load, Wake: w.Shape.Wake, Work: w.Estimate - w.Done, Speed: w.Shape.Speed}
	if c := w.Spec.Checkpoint; c != nil && w.Done > 0 {
		t.Restore = c.Restore
	}
	return t
}

// FewestGPUs is the smallest size at which the gang may start.
func (w *Pending) FewestGPUs() int {
	return min(w.Sizes[0].GPUs(), w.Sizes[len(w.Sizes)-1].GPUs())
}

// ResetPosition drops the position that a gang earned by leading its tier.
func (w *Pending) ResetPosition() {
	w.Leading = 0
	if w.Tier.Kept == w {
		w.Tier.Kept = nil
	}
}

// Phase is the reason for a gang's position in the order.
type Phase int

const (
	ByShare Phase = iota
	ByGuarantee
	ByMinShare
	ByFlood
)

// Promise is the start that a gang was last told, with what is needed to bound the delay
// that wrong estimates can cause.
//
// Backfill relies on estimates, and a run that outlasts its estimate is not stopped. A gang
// is therefore due at its reserved start, and becomes due later whenever that start moves,
// unless the cause is an overrun by a gang that backfilled past it. Once it has been due for
// a few minutes it is late, and keeps the GPUs that it has reserved (mustClose).
type Promise struct {
	// Since is when it first held a reservation.
	Start, Since, Due time.Time
}

// ReservedStart is the zero time unless the gang holds a reservation.
func (w *Pending) ReservedStart() time.Time {
	if w.Reservation == nil {
		return time.Time{}
	}
	return w.Promise.Start
}

// LaneSetup is the time to make lanes on these GPUs ready for the gang's model. Members
// prepare in parallel.
func (w *Pending) LaneSetup(holds []reservation.Hold, now time.Time) (longest time.Duration) {
	for i := 0; i < len(holds) && longest < w.Shape.Load; i++ {
		longest = max(longest, w.Shape.SetupOn(holds[i].Timeline.Node, holds[i].GPUs, now))
	}
	return longest
}

// Startup is the time from a start on these GPUs to the first step.
func (w *Pending) Startup(holds []reservation.Hold, now time.Time) time.Duration {
	return max(w.LaneSetup(holds, now), w.TimingAtHome(now).Restore+w.Download(holds))
}

// LeadsOrganization reports whether the gang is its organization's first blocked gang within a guarantee.
func (w *Pending) LeadsOrganization() bool { return !w.OrgLeaderSince.IsZero() }

// SetPlan sets the plan for which the gang waits, or nil.
func (w *Pending) SetPlan(p *Plan) {
	w.Plan = p
	w.Flag()
}
