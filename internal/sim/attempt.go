package sim

import (
	"math"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/gpumodel"
	"github.com/gangd/gangd/internal/scheduler"
)

// attempt is one run of a gang. It stores its progress as of one instant and its rate from then on, so that the
// result does not depend on how often the progress is updated.
type attempt struct {
	job     *job
	number  int
	members gang.Placement
	gpus    int
	began   time.Duration
	ready   time.Duration // when loading ends
	// downloaded is when the attempt's nodes have the checkpoint.
	downloaded time.Duration
	// from is the instant at which the progress fields below apply. It is in the future while weights and checkpoints
	// are loading.
	from time.Duration
	// ran is the attempt's wall-clock run time. done is the gang's progress, as run time at the preferred size and speed 1.
	ran, done time.Duration
	// savedRan and saved are the values of ran and done at the newest checkpoint.
	savedRan, saved time.Duration
	// rate is the progress that one second of running adds to done.
	rate float64
	// pausedFor is the total time for which the attempt has been paused.
	pausedFor time.Duration
	// order is the stop order, if any. paused is set while the attempt saves.
	order  *scheduler.Stop
	paused bool
	// awaitsUpload is set if the attempt has saved, and ends once the save is uploaded.
	awaitsUpload bool
	// generation identifies the attempt's current timer. Incrementing it cancels that timer.
	generation int
}

// start begins an attempt.
func (w *world) start(j *job, d scheduler.Start) {
	j.attempts = d.Attempt
	if d.Attempt == 1 {
		j.began = w.now
	}
	setup, woken := w.lanes.setup(w, j.Spec, d)
	download := j.download(d.Placement)
	a := &attempt{
		job: j, number: d.Attempt, members: d.Placement, gpus: d.GPUs, began: w.now,
		from: w.now + j.preparation(setup, download), done: j.done, saved: j.done,
	}
	j.attempt = a
	a.ready = a.from
	if download > 0 {
		a.downloaded = w.now + download
		j.checkpoint.home = nodesOf(d.Placement)
	}
	if d.Warm == len(d.Placement) || j.Spec.Model == "" {
		j.warmStarts++
	} else if d.Warm+woken == len(d.Placement) {
		j.wakes++
	}
	w.setStage(j, running)
	w.occupy(a, d.Rankings)
	w.emit(j.ID, Started{d.Attempt, d.GPUs, Members(d.Placement), d.Warm, Seconds(j.done), woken, Seconds(download)})
	a.rate = w.rate(a)
	w.scheduleNext(a)
}

// preparation returns the time until the first step. Members load their weights and restore the checkpoint in parallel.
func (j *job) preparation(load, download time.Duration) time.Duration {
	var restore time.Duration
	if j.done > 0 && j.Spec.Checkpoint != nil {
		restore = download + j.Spec.Checkpoint.Restore
	}
	return max(load, restore)
}

// coldStart returns the time to open a lane and load a model. Lanes without a model are not simulated, and the
// scheduler assumes that they open immediately.
func (w *world) coldStart(model string) time.Duration {
	if model == "" {
		return 0
	}
	return w.scenario.Rules.Opening + w.models[model].Load
}

// rate returns an attempt's rate of progress, which is that of its slowest member.
func (w *world) rate(a *attempt) float64 {
	speeds := w.models[a.job.Spec.Model].Speed
	slowest := math.Inf(1)
	for _, m := range a.members {
		n := w.nodes[m.Node]
		slowest = min(slowest, gpumodel.Speed(speeds, n.spec.GPUs[0].Model)/n.factor)
	}
	return slowest * a.job.Spec.SpeedAt(a.gpus)
}

// updateProgress brings the progress up to now.
func (a *attempt) updateProgress(now time.Duration) {
	if now <= a.from {
		return
	}
	if a.paused {
		a.pausedFor += now - a.from
		a.from = now
		return
	}
	ran := a.ran + now - a.from
	if c := a.job.Spec.Checkpoint; c != nil && c.Every > 0 && !a.job.hasSize() { // such saves take no time
		if last := ran - ran%c.Every; last > a.ran {
			a.savedRan = last
			a.saved = a.done + scaled(last-a.ran, a.rate)
		}
	}
	a.done += scaled(now-a.from, a.rate)
	a.ran = ran
	a.from = now
}

func scaled(d time.Duration, by float64) time.Duration {
	return time.Duration(math.Round(float64(d) * by))
}

// scheduleNext sets the attempt's timer to its next event: success, a member's exit, a periodic save or max_run.
func (w *world) scheduleNext(a *attempt) {
	j := a.job
	at := a.reaches(j.Duration)
	do := func() { w.succeed(a) }
	if e := j.Exit; e != nil && !j.exited && e.Member < len(a.members) && a.done <= e.After {
		if t := a.reaches(e.After); t < at {
			at = t
			do = func() { w.exit(a) }
		}
	}
	if j.hasSize() {
		if t := a.from + max(j.Spec.Checkpoint.Every-(a.ran-a.savedRan), 0); t < at {
			at = t
			do = func() { w.pauseToSave(a) }
		}
	}
	if limit := j.Spec.MaxRun; limit > 0 {
		if t := a.from + max(limit-j.ran-a.ran, 0); t < at {
			at = t
			do = func() {
				w.end(a, CauseMaxRun)
				w.finish(j, Failed)
			}
		}
	}
	a.generation++
	if at < Forever {
		w.timers.scheduleAttempt(a, at, do)
	}
}

// reaches returns when the gang's progress reaches done.
func (a *attempt) reaches(done time.Duration) time.Duration {
	left := math.Ceil(float64(max(done-a.done, 0)) / a.rate)
	if left >= float64(Forever-a.from) {
		return Forever
	}
	return a.from + time.Duration(left)
}

func (w *world) succeed(a *attempt) {
	w.warmups.succeeded(a)
	w.end(a, CauseFinished)
	w.finish(a.job, Succeeded)
}

// exit fails the member that the scenario's exit block names.
func (w *world) exit(a *attempt) {
	e := a.job.Exit
	a.job.exited = true
	w.fail(a, CauseMemberFailed, a.members[e.Member].Node, e.Retryable)
}

// end ends a gang's last attempt. No work is repeated.
func (w *world) end(a *attempt, cause scheduler.Cause) {
	a.updateProgress(w.now)
	w.close(a, cause, a.ran, 0)
	if cause != CauseFinished && cause != CauseCancelled {
		w.lanes.discard(a)
	}
}

// endForRestart ends an attempt whose gang will resume from its newest checkpoint.
func (w *world) endForRestart(a *attempt, cause scheduler.Cause) {
	a.updateProgress(w.now)
	lost := a.done - a.saved
	a.job.done = a.saved
	if a.job.Spec.Checkpoint == nil {
		lost = a.done
		a.job.done = 0
	}
	if w.now < a.downloaded {
		a.job.checkpoint.home = nil
	}
	w.close(a, cause, a.savedRan, lost)
}

// close releases an attempt's GPUs and charges for them. kept is the part of its run time that counts, and lost is
// the progress that must be repeated.
func (w *world) close(a *attempt, cause scheduler.Cause, kept, lost time.Duration) {
	a.generation++
	a.job.ran += a.ran
	a.job.attempt = nil
	w.account.charge(a, w.now, kept)
	if cause == scheduler.Moved {
		w.account.moves++
	}
	if cause == scheduler.Preempted || cause == scheduler.Moved {
		w.account.preemptions++
	}
	w.vacate(a)
	w.emit(a.job.ID, Stopped{cause, Amount(float64(a.gpus) * lost.Seconds())})
}
