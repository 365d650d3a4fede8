package sim

import (
	"math"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/gpumodel"
	"github.com/gangd/gangd/internal/scheduler"
)

// attempt is one run of a gang. It stores its progress at one instant, and its rate from then on. The result
// therefore does not depend on how often the progress is updated.
type attempt struct {
	job       *job
	number    int
	members   gang.Placement
	gpus      int
	startedAt time.Duration
	readyAt   time.Duration // when loading ends
	// downloadedAt is when the attempt's nodes have the checkpoint.
	downloadedAt time.Duration
	// progressAt is the instant at which the progress fields below apply. It is in the future while weights and
	// checkpoints are loading.
	progressAt time.Duration
	// runTime is the attempt's wall-clock run time. progress is the gang's progress, as run time at the preferred
	// size and speed 1.
	runTime, progress time.Duration
	// savedRunTime and savedProgress are the values of runTime and progress at the newest checkpoint.
	savedRunTime, savedProgress time.Duration
	// rate is the progress that one second of running adds.
	rate float64
	// pausedFor is the total time for which the attempt has been paused.
	pausedFor time.Duration
	// stopOrder is nil unless the attempt was ordered to stop. paused is set while the attempt saves.
	stopOrder *scheduler.Stop
	paused    bool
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
	setup, woken := w.lanes.setupTime(w, j, d)
	download := j.downloadTime(d.Placement)
	a := &attempt{
		job: j, number: d.Attempt, members: d.Placement, gpus: d.GPUs, startedAt: w.now,
		progressAt: w.now + j.preparationTime(setup, download), progress: j.progress, savedProgress: j.progress,
	}
	if j.Running && w.now == j.At {
		a.progressAt = w.now
	}
	j.attempt = a
	a.readyAt = a.progressAt
	if download > 0 {
		a.downloadedAt = w.now + download
		j.checkpoint.home = nodesOf(d.Placement)
	}
	if d.Warm == len(d.Placement) || j.Spec.Model == "" {
		j.warmStarts++
	} else if d.Warm+woken == len(d.Placement) {
		j.wakes++
	}
	w.setStage(j, running)
	w.occupy(a, d.Rankings)
	w.emit(j.ID, Started{d.Attempt, d.GPUs, Members(d.Placement), d.Warm, Seconds(j.progress), woken, Seconds(download)})
	a.rate = w.rate(a)
	w.scheduleNext(a)
	w.scheduleReports(a)
}

// preparationTime returns the time until the first step. Members load their weights and restore the checkpoint in parallel.
func (j *job) preparationTime(load, download time.Duration) time.Duration {
	var restore time.Duration
	if j.progress > 0 && j.Spec.Checkpoint != nil {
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

// rate returns an attempt's rate of progress, which is the rate of its slowest member.
func (w *world) rate(a *attempt) float64 {
	speeds := w.models[a.job.Spec.Model].Speed
	slowest := math.Inf(1)
	for _, m := range a.members {
		n := w.nodes[m.Node]
		slowest = min(slowest, gpumodel.Speed(speeds, n.spec.GPUs[0].Model)/n.slowdown)
	}
	return slowest * a.job.Spec.SpeedAt(a.gpus)
}

// updateProgress brings the progress up to now.
func (a *attempt) updateProgress(now time.Duration) {
	if now <= a.progressAt {
		return
	}
	if a.paused {
		a.pausedFor += now - a.progressAt
		a.progressAt = now
		return
	}
	ran := a.runTime + now - a.progressAt
	if c := a.job.Spec.Checkpoint; c != nil && c.Every > 0 && !a.job.hasCheckpointSize() { // saves without a checkpoint_size take no time, so they need no timer
		if last := ran - ran%c.Every; last > a.runTime {
			a.savedRunTime = last
			a.savedProgress = a.progress + scaled(last-a.runTime, a.rate)
		}
	}
	a.progress += scaled(now-a.progressAt, a.rate)
	a.runTime = ran
	a.progressAt = now
}

func scaled(d time.Duration, by float64) time.Duration {
	return time.Duration(math.Round(float64(d) * by))
}

// scheduleNext sets the attempt's timer to its next event: success, a member's exit, a periodic save or max_run.
func (w *world) scheduleNext(a *attempt) {
	j := a.job
	at := a.timeToReach(j.Duration)
	do := func() { w.succeed(a) }
	if e := j.Exit; e != nil && !j.exited && e.Member < len(a.members) && a.progress <= e.After {
		if t := a.timeToReach(e.After); t < at {
			at = t
			do = func() { w.exit(a) }
		}
	}
	if j.hasCheckpointSize() {
		if t := a.progressAt + max(j.Spec.Checkpoint.Every-(a.runTime-a.savedRunTime), 0); t < at {
			at = t
			do = func() { w.pauseToSave(a) }
		}
	}
	if limit := j.Spec.MaxRun; limit > 0 {
		if t := a.progressAt + max(limit-j.runTime-a.runTime, 0); t < at {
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

// timeToReach returns the time at which the gang reaches the given progress.
func (a *attempt) timeToReach(progress time.Duration) time.Duration {
	left := math.Ceil(float64(max(progress-a.progress, 0)) / a.rate)
	if left >= float64(Forever-a.progressAt) {
		return Forever
	}
	return a.progressAt + time.Duration(left)
}

func (w *world) succeed(a *attempt) {
	w.warmups.recordSuccess(a)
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
	w.closeAttempt(a, cause, a.runTime, 0)
	if cause != CauseFinished && cause != CauseCancelled {
		w.lanes.discard(a)
	}
}

// endForRestart ends an attempt whose gang will resume from its newest checkpoint.
func (w *world) endForRestart(a *attempt, cause scheduler.Cause) {
	a.updateProgress(w.now)
	lost := a.progress - a.savedProgress
	a.job.progress = a.savedProgress
	if a.job.Spec.Checkpoint == nil {
		lost = a.progress
		a.job.progress = 0
	}
	if w.now < a.downloadedAt {
		a.job.checkpoint.home = nil
	}
	w.closeAttempt(a, cause, a.savedRunTime, lost)
}

// closeAttempt releases an attempt's GPUs and charges for them. usefulTime is the part of its run time that counts,
// and lost is the progress that must be repeated.
func (w *world) closeAttempt(a *attempt, cause scheduler.Cause, usefulTime, lost time.Duration) {
	a.generation++
	a.job.runTime += a.runTime
	a.job.attempt = nil
	w.account.charge(a, w.now, usefulTime)
	if cause == scheduler.Moved {
		w.account.moves++
	}
	if cause == scheduler.Preempted || cause == scheduler.Moved {
		w.account.preemptions++
	}
	w.vacate(a)
	w.emit(a.job.ID, Stopped{cause, Amount(float64(a.gpus) * lost.Seconds())})
}
