package scheduler

import (
	"math"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/fairshare"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/preemption"
)

// run is an attempt that holds GPUs.
type run struct {
	stop       *Stop // the order to stop, if any
	protection protection

	id      gang.ID
	seq     uint64
	attempt int
	spec    *gang.Spec
	tier    *tier
	tenant  *fairshare.Account
	shape   *shape

	place gang.Placement
	size  placement.Size
	gpu   string  // model
	seats []*seat // by member; nil if released or never known
	held  int     // seats

	// began is when it got its GPUs, and ready when it took, or should take, its first step.
	began, ready time.Time
	// unconfirmed is set until a Began event. cold is set if it loads weights until ready.
	unconfirmed, cold bool
	// Progress is measured in run time at the preferred size and speed 1. done is the
	// progress at ready, rate the progress per second, and saved that of its last checkpoint.
	done, saved, estimate time.Duration
	rate                  float64
	reportsSaves          bool
	end                   time.Time // expected
	heapIndex             int

	// saveCost is the time to save that it last reported.
	saveCost time.Duration
	// unsavedAfter is half the run time for which an Unsaved event protects it.
	unsavedAfter time.Duration
	// paced is set if its estimate comes from its reported progress.
	paced bool

	// slice is the protection of a run that passed higher tiers.
	slice time.Duration
	// lost is Gang.Lost.
	lost time.Duration
	loan loan
	// displaced is set when it is preempted.
	displaced displacement
	// backfilled is set if it started ahead of a reservation. overtook lists the older gangs
	// of its organization that held one.
	backfilled bool
	overtook   []*pending
	// disfavor is Gang.Disfavor.
	disfavor []string

	plan *plan // the plan whose victim it is
}

// seat is one member of a run. Its run is nil if nothing else is known of it.
type seat struct {
	run *run
	preemption.Holding
	surcharge int
}

// These methods implement preemption.Run.

func (r *run) Started() (time.Time, uint64) { return r.began, r.seq }
func (r *run) Placement() gang.Placement    { return r.place }
func (r *run) Holding(member int) *preemption.Holding {
	if s := r.seats[member]; s != nil {
		return &s.Holding
	}
	return nil
}

// newRun returns the run of a pending gang, without seats and times.
func newRun(w *pending, place gang.Placement, z placement.Size, gpu string) *run {
	return &run{
		id: w.ID, seq: w.Seq, attempt: w.Attempt, spec: w.Spec, tier: w.tier, tenant: w.tenant, shape: w.shape,
		place: place, size: z, gpu: gpu, seats: make([]*seat, len(place)),
		done: w.Done, saved: w.Done, estimate: w.estimate, rate: w.shape.speedOn(gpu) / z.Slower, lost: w.Lost, disfavor: w.Disfavor,
	}
}

// requeued returns the run as it would be queued after a graceful stop.
func (r *run) requeued(now time.Time) *pending {
	w := &pending{
		Gang: Gang{ID: r.id, Seq: r.seq, Attempt: r.attempt + 1, Spec: r.spec, Done: r.progress(now)},
		tier: r.tier, tenant: r.tenant, estimate: r.estimate,
	}
	w.setShape(r.shape)
	return w
}

// overtake notes that the run has started ahead of a gang with a reservation. An older gang of
// the same organization and tier does not lose its position for that.
func (r *run) overtake(w *pending) {
	if r.backfilled = true; w.tier != r.tier || w.tenant.Top() != r.tenant.Top() || w.Seq > r.seq {
		return
	}
	r.tenant.AddBackfilled(r.size.GPUs() * btoi(len(r.overtook) == 0))
	w.passed, r.overtook = w.passed+r.size.GPUs(), append(r.overtook, w)
}

func (r *run) heldGPUs() (gpus int) {
	for _, s := range r.seats {
		if s != nil {
			gpus += s.GPUs.Count()
		}
	}
	return gpus
}

func (r *run) loading(now time.Time) bool { return r.cold && now.Before(r.ready) }

// ran is the time since its first step.
func (r *run) ran(now time.Time) time.Duration { return max(0, now.Sub(r.ready)) }

func (r *run) progress(now time.Time) time.Duration {
	return r.done + time.Duration(float64(r.ran(now))*r.rate)
}

// unsaved is the time that it has run since its last checkpoint.
func (r *run) unsaved(now time.Time) time.Duration {
	switch c := r.spec.Checkpoint; {
	case c == nil:
		return r.ran(now) + time.Duration(float64(r.done)/r.rate)
	case r.reportsSaves:
		return time.Duration(float64(r.progress(now)-r.saved) / r.rate)
	case c.Every == 0:
		return r.ran(now)
	default:
		return r.ran(now) % c.Every
	}
}

func (r *run) expectedEnd() time.Time {
	return r.ready.Add(time.Duration(math.Ceil(float64(r.estimate-r.done) / r.rate)))
}
