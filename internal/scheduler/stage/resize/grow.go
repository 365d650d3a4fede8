package resize

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/protect"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
	"github.com/gangd/gangd/internal/scheduler/stage/order"
	"github.com/gangd/gangd/internal/scheduler/stage/place"
	"github.com/gangd/gangd/internal/scheduler/state"
)

// maxGrowths limits the runs that one pass tries at a larger size.
const maxGrowths = 16

// Grow resizes the elastic runs of the given tiers, oldest first, onto GPUs that no pending gang can use. While its
// tier has a backlog, a run grows only to meet a deadline.
func Grow(p *order.Pass, tiers []*state.Tier) {
	e := p.Engine
	tried := 0
	if len(e.Runs.Elastic) == 0 || e.Cluster.GPUs(cluster.Free) == 0 {
		return
	}
	backlog := place.CurrentContention(e).Backlog
	for _, r := range e.Runs.Elastic {
		if len(r.Spec.Elastic) == 0 || backlog[r.Tier.Index] > 0 && !state.Exceeds(r.End, contract.DeadlineOf(r.Spec)) || r.Tier.Index >= len(tiers) ||
			r.Stop != nil || !e.Config.Policy.Checkpoints(r.Spec) || r.Loading(e.Now) {
			continue
		}
		tried++
		if tried > maxGrowths {
			e.Counts.CutSearches++
			return
		}
		if placed := largerPlacement(p, r); placed != nil {
			HoldFor(p, r, placed, time.Time{})
			e.Stop(r, contract.Stop{Cause: contract.Resized, Mode: contract.Graceful, To: placed.Size.GPUs(), By: e.Now.Add(r.Spec.Checkpoint.Cost)})
			p.Repeat = true
		}
	}
}

// largerPlacement returns the larger placement on which a run would end soonest, including the restart. It tries
// sizes up to the preferred one. It returns nil if the run ends soonest where it is.
func largerPlacement(p *order.Pass, r *state.Run) (best *placement.Result) {
	e := p.Engine
	pending := r.AsRequeued(p.Engine.Now)
	save := r.Spec.Checkpoint.Cost + r.UploadTime
	timing := pending.Timing(e.Now)
	lanes := place.BackfillEvictionRules(e, r.Tier, r.Shape)
	for _, size := range pending.Sizes {
		addedGPUs := size.GPUs() - r.Size.GPUs()
		if addedGPUs <= 0 || addedGPUs > e.Cluster.GPUs(cluster.Free) || size.GPUs() > r.Spec.GPUs || admit.ExceededQuota(pending, addedGPUs) != nil || !repaysGrowth(e, r, &size) {
			continue
		}
		mark := e.Cluster.Mark()
		lanes.HideForbidden(&size)
		e.Selector.Vacate(r)
		e.Calendar.HideReserved(reservation.Never)
		e.Calendar.HideWindows(protect.AccessOf(e, pending).Settled(), e.SpanUntil(e.Shapes.LatestEnd(timing, &size, save)))
		var placed *placement.Result
		for _, from := range []place.Source{place.OnWarm, place.OnParked, place.Anywhere} {
			if restricted, possible := from.Restrict(e.Cluster, r.Shape, size); possible && placed == nil {
				placed = e.Placer.Place(timing, restricted)
			}
		}
		e.Cluster.Rollback(mark)
		if placed == nil {
			continue
		}
		placed.End = reservation.After(placed.End, save)
		if placed.End < r.End.UnixNano() && (best == nil || placed.End < best.End) {
			best = placed
		}
	}
	return best
}

// repaysGrowth reports whether a run would keep a larger size for long enough to make up for the time spent growing
// and shrinking again.
func repaysGrowth(e *state.Engine, r *state.Run, size *placement.Size) bool {
	gain := 1 - size.Slower/r.Size.Slower
	if gain <= 0 {
		return true // The size itself is no faster, so any gain comes from a faster GPU model.
	}
	payback := min(2*r.MoveCost().Seconds()/gain, admit.MaxPayback.Seconds())
	return !e.Now.Before(admit.ContestedUntil(e, r.Tier, size.GPUs()-r.Size.GPUs(), time.Duration(payback*float64(time.Second))))
}

// MayDeferGrowth reports whether recent arrivals may keep any run from growing.
func MayDeferGrowth(e *state.Engine) bool {
	return slices.ContainsFunc(e.Runs.Elastic, func(r *state.Run) bool {
		peaks := r.Tier.Peaks
		return len(peaks) > 1 && e.Now.Sub(peaks[len(peaks)-1].At) < admit.MaxPayback
	})
}
