package sim

import (
	"time"

	"github.com/gangd/gangd/internal/config"
)

// Life is what became of one gang in a play.
type Life struct {
	// Gang is as in the scenario, its estimate as the engine knew it.
	Gang *config.ScenarioGang
	// Arrived: it was submitted before the play ended. What follows is zero
	// otherwise.
	Arrived bool
	// Rejected gangs could never have run.
	Rejected bool
	// Outcome is empty where the gang was rejected, or had not ended when the
	// play did.
	Outcome Outcome
	// Attempts counts its starts. Began is the first, where it had one, and Ended
	// its end, or that of the play.
	Attempts     int
	Began, Ended time.Duration
	// WarmStarts counts the starts in which no member had to load a model.
	WarmStarts int
	// Wakes counts the other starts in which every member had the model loaded or parked.
	Wakes int
	// FirstStep is when it first got past loading, or Ended if it never did.
	FirstStep time.Duration
	// Waited is the time in the queue, before its first start and after each
	// attempt that did not come to an end.
	Waited time.Duration
	// Held is GPU time in all, in GPU-seconds; of that Lost had to be run again,
	// and Loading went into weights and checkpoints.
	Held, Lost, Loading float64
	// Work is the progress that it kept, in the GPU-seconds that its most efficient size
	// needs for that progress at speed 1. It is zero if the gang failed or was cancelled.
	Work float64
	// MissedDeadline is set if it did not succeed by its deadline, or no longer can.
	MissedDeadline bool
}

// lives closes the books on all gangs.
func (w *world) lives() []Life {
	out := make([]Life, len(w.order))
	for i, j := range w.order {
		l := Life{
			Gang: &j.ScenarioGang, Arrived: j.stage != coming, Rejected: j.rejected, Outcome: j.outcome, Attempts: j.attempts,
			Began: j.began, Ended: j.ended, Waited: j.waited, Held: j.held, Lost: j.lost, Loading: j.loading,
			Work: j.work(), MissedDeadline: w.missedDeadline(j),
		}
		if l.Arrived && j.stage != over {
			l.Ended = w.now
		}
		if j.stage == waiting {
			l.Waited += w.now - j.queued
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

// work is Life.Work. A running attempt must be settled.
func (j *job) work() float64 {
	progress := j.done
	switch {
	case j.outcome == Succeeded:
		progress = j.Duration
	case j.stage == over:
		return 0
	case j.attempt != nil:
		progress = j.attempt.done
	}
	gpus := float64(j.Spec.GPUs)
	for _, size := range j.Spec.Elastic {
		gpus = min(gpus, float64(size.GPUs)/j.Spec.SpeedAt(size.GPUs))
	}
	return gpus * progress.Seconds()
}

// hasDeadline reports whether a job counts towards the deadline statistics.
func (j *job) hasDeadline() bool { return j.Deadline > 0 && j.stage != coming && !j.rejected }

// missedDeadline is Life.MissedDeadline. A cancellation before the deadline is not a miss.
func (w *world) missedDeadline(j *job) bool {
	switch due := j.At + j.Deadline; {
	case !j.hasDeadline():
		return false
	case j.stage != over:
		return w.stalled || w.now >= due
	default:
		return j.outcome == Failed || j.ended > due
	}
}
