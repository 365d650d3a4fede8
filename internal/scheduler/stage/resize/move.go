package resize

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// Destination returns free, unreserved GPUs to which a run can move, or nil. The run keeps its size, runs at the given
// speed or faster, and spans no wider topology domain. The run's own GPUs count as free only if the caller has released
// them in a cluster trial.
func Destination(e *state.Engine, r *state.Run, speed float64) (best *placement.Result) {
	pending := r.AsRequeued(e.Now)
	at := slices.IndexFunc(pending.Sizes, func(size placement.Size) bool { return size.GPUs() == r.Size.GPUs() })
	if at < 0 || r.HeldSeats < len(r.Seats) {
		return nil
	}
	size := pending.Sizes[at]
	timing := pending.Timing(e.Now.Add(r.SaveTime() + r.UploadTime))
	defer e.Cluster.Rollback(e.Cluster.Mark())
	end := e.Calendar.Cutoff(e.Shapes.LatestEnd(timing, &size, 0))
	e.Calendar.HideWindows(protect.AccessOf(e, pending).Settled(), e.SpanUntil(end))
	// The run may use the GPUs of a reservation that waits for this run anyway, which loses little.
	e.Calendar.HideReservedWhere(func(res *reservation.Reservation) bool {
		return res.From < e.Calendar.Cutoff(0) || res.From < end && !res.Overlaps(r.Place)
	})
	size.Avoid = slices.Concat(size.Avoid, r.Disfavor)
	for _, model := range e.Placer.ModelsFor(size.Request) {
		restricted := size
		restricted.GPU = model
		placed := e.Placer.Place(timing, restricted)
		if placed != nil && r.Shape.SpeedOn(placed.GPU) >= speed && (best == nil || placed.End < best.End) &&
			e.Placer.LevelOf(placed.Members) >= min(size.Narrowest, e.Placer.LevelOf(r.Place)) {
			best = placed
			placed.Size.GPU = size.GPU
		}
	}
	return best
}

// HoldFor adds a plan that holds the GPUs on which a run continues after a stop.
func HoldFor(p *order.Pass, r *state.Run, placed *placement.Result, by time.Time) {
	addedGPUs := max(0, placed.Size.GPUs()-r.Size.GPUs())
	if placed.Size.GPUs() == r.Size.GPUs() {
		addedGPUs = r.Size.GPUs() // A moving run must keep its quota while it waits for the other victims to stop.
	}
	p.Commit(&state.Plan{Owner: r.ID, Resizes: true, Target: placed, Holds: p.Engine.Calendar.HoldsOf(placed.Members), GraceEnd: by, Loan: r.Loan, Tenant: r.Tenant, AddedGPUs: addedGPUs}, nil)
}

// MoveToFaster moves runs to much faster GPUs that no pending gang can use. It tries a limited number of runs,
// starting at a different offset in each review period.
func MoveToFaster(p *order.Pass, tiers []*state.Tier) {
	e := p.Engine
	tried := 0
	if !e.Step.NewPeriod || !e.Config.Consolidates() || len(e.Cluster.Models()) < 2 {
		return
	}
	runs := e.Runs.ByArrival()
	first := int(uint64(e.Now.UnixNano()/int64(e.Config.ReviewPeriod())) * uint64(contract.MaxReviews) % uint64(max(1, len(runs))))
	for _, r := range slices.Concat(runs[first:], runs[:first]) {
		at := protect.MinRunEnd(r, &e.Config, e.Now)
		speed := contract.MuchFaster * r.Shape.SpeedOn(r.GPU)
		hasFreeNodes := func(model string) bool {
			return r.Shape.SpeedOn(model) >= speed && e.Cluster.Root().NodesWith(cluster.Free, model, r.Size.PerNode) >= r.Shape.Sizes[len(r.Shape.Sizes)-1].Members
		}
		if at.IsZero() || at.After(e.Now) || r.Stop != nil || r.Spec.Pinned || r.FirstStepOverdue(&e.Config, e.Now) || r.Protection.Until > e.Now.UnixNano() ||
			r.Tier.Index >= len(tiers) || !slices.ContainsFunc(e.Placer.ModelsFor(r.Size.Request), hasFreeNodes) {
			continue
		}
		tried++
		if tried > contract.MaxReviews {
			return
		}
		if placed := Destination(e, r, speed); placed != nil && reservation.After(placed.End, e.Config.LongWait()) < r.End.UnixNano() {
			by := e.Now.Add(protect.OptionalStopGrace(r))
			HoldFor(p, r, placed, by)
			e.Stop(r, contract.Stop{Cause: contract.Moved, Mode: contract.Graceful, Optional: true, To: r.Size.GPUs(), By: by})
			p.Repeat = true
		}
	}
}
