package sim

import (
	"slices"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// job is a scenario's gang with its state in the simulation.
type job struct {
	config.ScenarioGang
	stage stage
	// seq is the gang's position in arrival order.
	seq      uint64
	attempts int
	attempt  *attempt // nil unless it is running
	// progress is the progress in the newest checkpoint, at the preferred size and speed 1. runTime is the wall-clock
	// run time of all ended attempts.
	progress, runTime time.Duration
	checkpoint        checkpoint
	// failures is the number of failures that count against the retry limit. exited is set once the scenario's member
	// exit has happened.
	failures   int
	exited     bool
	avoidNodes []string

	began    time.Duration // the time of the first start, if any
	ended    time.Duration
	rejected bool
	// heldGPUSeconds is all the GPU time that the gang has held, and usefulGPUSeconds is the part that was useful work.
	heldGPUSeconds, usefulGPUSeconds float64
	// lostGPUSeconds is the run time that had to be repeated, and loadingGPUSeconds is the time spent loading weights
	// and checkpoints.
	lostGPUSeconds, loadingGPUSeconds float64
	// queuedAt is when the current wait began. waited is the total of all earlier waits.
	queuedAt, waited time.Duration
	outcome          Outcome

	warmStarts, wakes int
	firstStep         *time.Duration // nil until an attempt that got past loading is charged
}

// stage is a job's lifecycle state.
type stage int

const (
	notArrived stage = iota
	waiting
	running
	finished
)

// setStage changes a job's stage, and updates the counters and waits.
func (w *world) setStage(j *job, to stage) {
	if j.Spec.Warmup { // a warm-up gang neither counts as demand nor prolongs the simulation
		j.stage = to
		j.ended = w.now
		return
	}
	count := func(s stage, by int) {
		switch s {
		case waiting:
			w.waiting += by
		case running:
			w.running += by
		}
	}
	count(j.stage, -1)
	count(to, +1)
	if j.stage == waiting {
		j.waited += w.now - j.queuedAt
	}
	if to == waiting {
		j.queuedAt = w.now
	}
	j.stage = to
	if to == finished {
		w.unfinished--
		j.ended = w.now
	}
}

// arrive submits a gang for the first time.
func (w *world) arrive(j *job) {
	w.estimate(j)
	w.emit(j.ID, Submitted{j.Spec.Tenant, j.Spec.Tier, j.Spec.GPUs})
	w.account.arrivals++
	j.seq = w.account.arrivals
	if err := w.fleet.admit(j); err != nil {
		w.reject(j, err.Error())
		return
	}
	w.submitted = append(w.submitted, j)
	w.submit(j, time.Time{})
}

// submit queues a gang, at the position of its original arrival.
func (w *world) submit(j *job, notBefore time.Time) {
	w.setStage(j, waiting)
	w.queueEvents(scheduler.Submit{Gang: scheduler.Gang{
		ID: j.ID, Seq: j.seq, Attempt: j.attempts + 1, Spec: j.Spec, Done: j.progress,
		NotBefore: notBefore, Accepted: j.attempts > 0 || w.fleet != nil || j.Spec.Warmup, Disfavor: j.avoidNodes, Within: slices.Concat(j.Within, w.downloads.track(j)),
		Home: j.checkpoint.home, Upload: j.uploadState(), UploadTime: j.Upload,
	}})
}

func (w *world) reject(j *job, reason string) {
	j.rejected = true
	w.setStage(j, finished)
	w.emit(j.ID, Rejected{reason})
}

// finish ends a job. Unless it succeeded, its work counts as wasted.
func (w *world) finish(j *job, outcome Outcome) {
	if outcome != Succeeded {
		w.account.useful -= j.usefulGPUSeconds
		w.account.wasted += j.usefulGPUSeconds
	}
	w.setStage(j, finished)
	j.outcome = outcome
	if e := w.options.Estimator; e != nil && outcome == Succeeded && !j.Spec.Warmup {
		e.Finished(&j.ScenarioGang)
		w.reviseEstimates()
	}
	w.emit(j.ID, Finished{outcome})
}

// cancel cancels a job at its user's request. It ignores a job that has not arrived or has already finished.
func (w *world) cancel(j *job) {
	switch j.stage {
	case running:
		w.end(j.attempt, CauseCancelled)
		w.finish(j, Cancelled)
	case waiting:
		w.withdraw(j)
		w.finish(j, Cancelled)
	}
}

// withdraw removes a gang from the queue. If its Submit event has not been delivered yet, withdraw drops that event instead.
func (w *world) withdraw(j *job) {
	undelivered := slices.IndexFunc(w.events, func(e scheduler.Event) bool {
		s, ok := e.(scheduler.Submit)
		return ok && s.Gang.ID == j.ID
	})
	if undelivered < 0 {
		w.queueEvents(scheduler.Withdraw{ID: j.ID})
		return
	}
	w.events = slices.Delete(w.events, undelivered, undelivered+1)
	w.events = slices.DeleteFunc(w.events, func(e scheduler.Event) bool {
		c, ok := e.(scheduler.CheckpointSet)
		return ok && c.ID == j.ID
	})
	w.submitted = slices.DeleteFunc(w.submitted, func(o *job) bool { return o == j })
}

// fail ends an attempt that has lost a member on a node. It requeues the gang if the failure is retryable and retries remain.
func (w *world) fail(a *attempt, cause scheduler.Cause, node string, retryable bool) {
	j := a.job
	j.failures++
	retry := retryable && j.failures <= j.Spec.InfraRetries
	if !retry {
		w.end(a, cause)
		w.finish(j, Failed)
		return
	}
	j.avoidNodes = gang.AddAvoided(j.avoidNodes, node)
	w.endForRestart(a, cause)
	w.submit(j, w.clock().Add(gang.Backoff(j.failures)))
}
