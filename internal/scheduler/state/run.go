package state

import (
	"math"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
	"github.com/gangd/gangd/internal/scheduler/reservation"
	"github.com/gangd/gangd/internal/scheduler/shape"
)

// Run is an attempt that holds GPUs. It stays in the RunTable until its last seat is released.
type Run struct {
	Stop       *contract.Stop // the order to stop, if any
	Protection Protection

	ID      gang.ID
	Seq     uint64
	Attempt int
	Spec    *gang.Spec
	Tier    *Tier
	Tenant  *fairshare.Account
	Shape   *shape.Shape

	Place     gang.Placement
	Size      placement.Size
	GPU       string  // the GPU model
	Seats     []*Seat // indexed by member; an entry is nil if the member was released or never known
	HeldSeats int     // the number of seats that are not released

	// Began is when the run got its GPUs. Ready is when it took, or is expected to take, its first step.
	Began, Ready time.Time
	// Handover is how long the GPUs were held for the run before it began, while its victims saved.
	Handover time.Duration
	// Unconfirmed is set until a Began event arrives. Cold is set if the run loads weights until Ready.
	Unconfirmed, Cold bool
	// Progress is measured in run time at the preferred size and speed 1. Done is the progress at Ready, Saved is the
	// progress at the last checkpoint, and Estimate is the expected total. Rate is the progress per unit of time.
	Done, Saved, Estimate time.Duration
	Rate                  float64
	ReportsSaves          bool
	End                   time.Time // the expected end
	heapIndex             int

	// SaveCost is the save time that the run last reported.
	SaveCost time.Duration
	// UploadTime is how long the last checkpoint took to upload. Download is the part of the startup that was
	// expected to be spent downloading the checkpoint.
	UploadTime, Download time.Duration
	// UnsavedAfter is how long the run had run when an optional stop failed to save (the Unsaved event). The run is
	// neither reclaimed nor moved until it has run for twice that time. A later checkpoint can lower the value.
	UnsavedAfter time.Duration
	// EstimateFromProgress is set if Estimate comes from the run's reported progress.
	EstimateFromProgress bool

	// Slice is how long the run is protected if it went ahead of higher tiers.
	Slice time.Duration
	// Lost is the most run time that one preemption has destroyed since the last saved progress (contract.Gang.Lost).
	Lost time.Duration
	Loan Loan
	// Displaced is set when the run is preempted.
	Displaced Displacement
	// Backfilled is set if the run started ahead of a gang with a reservation. Overtook lists the older gangs of the
	// run's organization and tier that had a reservation then.
	Backfilled bool
	Overtook   []*Pending
	// Disfavor lists the nodes to use only if no others are free (contract.Gang.Disfavor).
	Disfavor []string

	Plan *Plan // the plan that is stopping this run, if any
}

// Seat is one member of a run. Run is nil if the member's gang is unknown. Surcharge is the extra GPUs that the
// member is charged for its CPU and memory.
type Seat struct {
	Run *Run
	preemption.Holding
	Surcharge int
}

// These methods implement preemption.Run.

func (r *Run) Started() (time.Time, uint64) { return r.Began, r.Seq }
func (r *Run) Placement() gang.Placement    { return r.Place }
func (r *Run) Holding(member int) *preemption.Holding {
	if s := r.Seats[member]; s != nil {
		return &s.Holding
	}
	return nil
}

// NewRun returns a run for a pending gang. The caller sets its seats and times.
func NewRun(pending *Pending, place gang.Placement, size placement.Size, gpu string) *Run {
	return &Run{
		ID: pending.ID, Seq: pending.Seq, Attempt: pending.Attempt, Spec: pending.Spec, Tier: pending.Tier, Tenant: pending.Tenant, Shape: pending.Shape,
		Place: place, Size: size, GPU: gpu, Seats: make([]*Seat, len(place)),
		Done: pending.Done, Saved: pending.Done, Estimate: pending.Estimate, Rate: pending.Shape.SpeedOn(gpu) / size.Slower, Lost: pending.Lost, Disfavor: pending.Disfavor,
		UploadTime: pending.UploadTime,
	}
}

// AsRequeued returns the run as it would be queued after a graceful stop.
func (r *Run) AsRequeued(now time.Time) *Pending {
	pending := &Pending{
		Gang: contract.Gang{ID: r.ID, Seq: r.Seq, Attempt: r.Attempt + 1, Spec: r.Spec, Done: r.CompletedRunTime(now), UploadTime: r.UploadTime},
		Tier: r.Tier, Tenant: r.Tenant, Estimate: r.Estimate,
	}
	pending.SetShape(r.Shape)
	return pending
}

// RecordOvertaking records that the run has started ahead of a gang with a reservation. If that gang is older and has the
// same organization and tier, the run's GPUs do not worsen its position.
func (r *Run) RecordOvertaking(pending *Pending) {
	r.Backfilled = true
	if pending.Tier != r.Tier || pending.Tenant.Top() != r.Tenant.Top() || pending.Seq > r.Seq {
		return
	}
	r.Tenant.AddBackfilled(r.Size.GPUs() * btoi(len(r.Overtook) == 0))
	pending.OvertakenByGPUs += r.Size.GPUs()
	r.Overtook = append(r.Overtook, pending)
}

// ClaimedAt returns when the run's GPUs became unavailable to other gangs.
func (r *Run) ClaimedAt() time.Time { return r.Began.Add(-r.Handover) }

// HeldGPUs counts the GPUs that the run has not released.
func (r *Run) HeldGPUs() (gpus int) {
	for _, s := range r.Seats {
		if s != nil {
			gpus += s.GPUs.Count()
		}
	}
	return gpus
}

// Loading reports whether the run is still loading its weights.
func (r *Run) Loading(now time.Time) bool { return r.Cold && now.Before(r.Ready) }

// TimeRunning returns the time since the run's first step.
func (r *Run) TimeRunning(now time.Time) time.Duration { return max(0, now.Sub(r.Ready)) }

// CompletedRunTime returns the completed run time, at the preferred size and speed 1.
func (r *Run) CompletedRunTime(now time.Time) time.Duration {
	return r.Done + time.Duration(float64(r.TimeRunning(now))*r.Rate)
}

// UnsavedTime returns how long the run has run since its last checkpoint.
func (r *Run) UnsavedTime(now time.Time) time.Duration {
	switch c := r.Spec.Checkpoint; {
	case c == nil:
		return r.TimeRunning(now) + time.Duration(float64(r.Done)/r.Rate)
	case r.ReportsSaves:
		return time.Duration(float64(r.CompletedRunTime(now)-r.Saved) / r.Rate)
	case c.Every == 0:
		return r.TimeRunning(now)
	default:
		return r.TimeRunning(now) % c.Every
	}
}

// ExpectedEnd returns when the run ends according to its estimate.
func (r *Run) ExpectedEnd() time.Time {
	return r.Ready.Add(time.Duration(math.Ceil(float64(r.Estimate-r.Done) / r.Rate)))
}

// SaveTime returns how long a run with checkpoints takes to save to its nodes' disks on demand.
func (r *Run) SaveTime() time.Duration { return max(r.Spec.Checkpoint.Cost, r.SaveCost) }

// FirstStepOverdue reports whether the run should have reported its first step by now, but has not.
func (r *Run) FirstStepOverdue(c *contract.Config, now time.Time) bool {
	return c.ConfirmsStarts && r.Unconfirmed && !now.Before(r.Ready)
}

// LocalStartup returns the time that the run took to its first step, without the download of its checkpoint.
func (r *Run) LocalStartup() time.Duration { return max(0, r.Ready.Sub(r.Began)-r.Download) }

// RestartCost returns the time that a run with checkpoints loses if it saves and then restarts cold on the same nodes.
func (r *Run) RestartCost() time.Duration {
	return r.SaveTime() + max(r.Spec.Checkpoint.Restore, r.Shape.Load, r.LocalStartup())
}

// MoveCost is RestartCost for a restart on other nodes, which adds an upload and a download.
func (r *Run) MoveCost() time.Duration { return r.RestartCost() + 2*r.UploadTime }

// MinGPUsLost returns the fewest GPUs that the run can give up as a victim, by shrinking or stopping.
func (r *Run) MinGPUsLost() int {
	least := r.Size.GPUs()
	for i := range r.Shape.Sizes {
		if fewer := r.Size.GPUs() - r.Shape.Sizes[i].GPUs(); fewer > 0 {
			least = min(least, fewer)
		}
	}
	return least
}

// Surcharge returns the extra GPUs that the run is charged for CPU and memory.
func (r *Run) Surcharge() (gpus int) {
	for _, s := range r.Seats {
		if s != nil {
			gpus += s.Surcharge
		}
	}
	return gpus
}

// SetSurcharge sets the seat's surcharge, and updates its tenant's account.
func (s *Seat) SetSurcharge(gpus int) {
	s.Run.Tenant.AddSurcharge(gpus - s.Surcharge)
	s.Surcharge = gpus
}

// Surcharge returns the extra GPUs that a member is charged if its share of a node's CPU or memory exceeds its share
// of the GPUs.
func Surcharge(n *cluster.Node, gpus int, need gang.Need) int {
	cost := n.Cost(need)
	all := len(n.GPUs)
	dominant := 0
	if n.Capacity.CPUMHz > 0 {
		dominant = all * cost.CPUMHz / n.Capacity.CPUMHz
	}
	if n.Capacity.MemoryMiB > 0 {
		dominant = max(dominant, all*cost.MemoryMiB/n.Capacity.MemoryMiB)
	}
	return max(0, min(dominant, all)-gpus)
}

// HasLane reports whether any member runs in one of the selected lanes.
func (r *Run) HasLane(lanes cluster.Lanes) bool {
	return slices.ContainsFunc(r.Seats, func(s *Seat) bool { return s != nil && s.Node.IsLane(lanes, s.GPUs) })
}

// UnreservedGPUs counts the run's GPUs that no imminent reservation covers.
func (r *Run) UnreservedGPUs(cal *reservation.Calendar) (gpus int) {
	for _, s := range r.Seats {
		if s != nil {
			gpus += (s.GPUs &^ cal.Timeline(s.Node).ReservedBefore(cal.Cutoff(0))).Count()
		}
	}
	return gpus
}
