package sim

import (
	"time"

	"github.com/gangd/gangd/internal/config"
)

// Life is the outcome and the statistics of one gang in a simulation.
type Life struct {
	// Gang is the scenario's gang, with the estimate that the engine was given.
	Gang *config.ScenarioGang
	// Arrived is set if the gang was submitted before the simulation ended. Otherwise the remaining fields are zero.
	Arrived bool
	// Rejected is set if the gang was refused because it could never run.
	Rejected bool
	// Outcome is empty if the gang was rejected, or had not finished when the simulation ended.
	Outcome Outcome
	// Attempts counts the gang's starts. Began is its first start, if any. Ended is its end, or the end of the simulation.
	Attempts     int
	Began, Ended time.Duration
	// WarmStarts counts the starts in which no member had to load a model.
	WarmStarts int
	// Wakes counts the other starts in which every member had the model loaded or parked.
	Wakes int
	// FirstStep is when the gang first finished loading, or Ended if it never did.
	FirstStep time.Duration
	// Waited is the total time in the queue, before the first start and between attempts.
	Waited time.Duration
	// Held is the total GPU time, in GPU-seconds. Lost is the part that had to be repeated, and Loading is the part
	// spent loading weights and checkpoints.
	Held, Lost, Loading float64
	// Work is the gang's retained progress, measured in the GPU-seconds that its most efficient size needs for that
	// progress at speed 1. It is zero if the gang failed or was cancelled.
	Work float64
	// MissedDeadline is set if the gang did not succeed by its deadline, or no longer can.
	MissedDeadline bool
}

// lives returns the final statistics of all gangs.
func (w *world) lives() []Life {
	out := make([]Life, len(w.jobList))
	for i, j := range w.jobList {
		l := Life{
			Gang: &j.ScenarioGang, Arrived: j.stage != notArrived, Rejected: j.rejected, Outcome: j.outcome, Attempts: j.attempts,
			Began: j.began, Ended: j.ended, Waited: j.waited, Held: j.heldGPUSeconds, Lost: j.lostGPUSeconds, Loading: j.loadingGPUSeconds,
			Work: j.work(), MissedDeadline: w.missedDeadline(j),
		}
		if l.Arrived && j.stage != finished {
			l.Ended = w.now
		}
		if j.stage == waiting {
			l.Waited += w.now - j.queuedAt
		}
		l.WarmStarts = j.warmStarts
		l.Wakes = j.wakes
		l.FirstStep = l.Ended
		if j.firstStep != nil {
			l.FirstStep = *j.firstStep
		}
		out[i] = l
	}
	return out
}

// work computes Life.Work. The progress of a running attempt must be up to date.
func (j *job) work() float64 {
	progress := j.progress
	switch {
	case j.outcome == Succeeded:
		progress = j.Duration
	case j.stage == finished:
		return 0
	case j.attempt != nil:
		progress = j.attempt.progress
	}
	gpus := float64(j.Spec.GPUs)
	for _, size := range j.Spec.Elastic {
		gpus = min(gpus, float64(size.GPUs)/j.Spec.SpeedAt(size.GPUs))
	}
	return gpus * progress.Seconds()
}

// hasDeadline reports whether a job counts towards the deadline statistics.
func (j *job) hasDeadline() bool { return j.Deadline > 0 && j.stage != notArrived && !j.rejected }

// missedDeadline computes Life.MissedDeadline. A cancellation before the deadline is not a miss.
func (w *world) missedDeadline(j *job) bool {
	switch due := j.At + j.Deadline; {
	case !j.hasDeadline():
		return false
	case j.stage != finished:
		return w.stalled || w.now >= due
	default:
		return j.outcome == Failed || j.ended > due
	}
}
