package sim

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// execute applies one of the engine's decisions.
func (w *world) execute(d scheduler.Decision) error {
	switch d := d.(type) {
	case scheduler.Start:
		j := w.jobs[d.ID]
		if j == nil || j.stage != waiting || d.Attempt != j.attempts+1 || d.Placement.GPUs() != d.GPUs || !w.isFree(d.Placement) || !j.canRestore(d.Placement) {
			return fmt.Errorf("the scheduler made an invalid start: attempt %d of gang %s on %v", d.Attempt, d.ID, d.Placement)
		}
		w.start(j, d)
	case scheduler.Stop:
		a, err := w.runningAttempt(d.ID, d.Attempt)
		if err != nil {
			return err
		}
		w.stop(a, d)
	case scheduler.CallOff:
		a, err := w.runningAttempt(d.ID, d.Attempt)
		if err != nil {
			return err
		}
		w.resume(a)
	case scheduler.Wait:
		if w.options.Brief {
			return nil
		}
		for i, reason := range w.engine.Reasons(d.IDs) {
			w.emit(d.IDs[i], w.downloads.explain(d.IDs[i], Pending{d.Code, reason}))
		}
	case scheduler.Preload:
		return w.lanes.loadInBackground(d)
	case scheduler.Reserve:
		w.emit(d.ID, Reserved{Seconds(d.Start.Sub(epoch)), d.MovedBy})
	default:
		return fmt.Errorf("unsupported scheduler decision %T", d)
	}
	return nil
}

// isFree reports whether all GPUs of a placement exist and are unallocated.
func (w *world) isFree(p gang.Placement) bool {
	for _, m := range p {
		n := w.nodes[m.Node]
		gpus := cluster.MaskOf(m.GPUs)
		if n == nil || !cluster.MaskOf(n.gpuIndexes()).Has(gpus) || n.heldGPUs&gpus != 0 {
			return false
		}
	}
	return len(p) > 0
}

// runningAttempt returns the attempt that a decision refers to.
func (w *world) runningAttempt(id gang.ID, number int) (*attempt, error) {
	j := w.jobs[id]
	if j == nil || j.attempt == nil || j.attempt.number != number {
		return nil, fmt.Errorf("the scheduler stopped attempt %d of gang %s, which is not running", number, id)
	}
	return j.attempt, nil
}

// stop executes a stop order. The attempt ends immediately for a hard stop, or if it cannot checkpoint or is still
// loading. Otherwise it ends after saving, or when its grace period ends.
func (w *world) stop(a *attempt, d scheduler.Stop) {
	switch d.Cause {
	case scheduler.Preempted:
		w.emit(d.ID, Preempting{d.For, d.Mode})
	case scheduler.Moved:
		w.emit(d.ID, Moving{d.For, d.Mode})
	case scheduler.Resized:
		w.emit(d.ID, Resizing{a.gpus, d.To})
	}
	saving := a.paused
	a.stopOrder = &d
	if d.Mode == scheduler.Hard || a.job.Spec.Checkpoint == nil || w.now < a.progressAt {
		w.requeue(a)
		return
	}
	if saving { // a periodic save, or the save for an earlier order, also serves this order
		return
	}
	a.updateProgress(w.now)
	a.paused = true
	at := w.now + a.job.Spec.Checkpoint.Cost
	do := func() { w.saveAndStop(a) }
	if by := d.By.Sub(epoch); !d.By.IsZero() && by < at { // the grace period ends before the save does
		at = by
		do = func() { w.requeue(a) }
	}
	w.timers.scheduleAttempt(a, at, do)
}

// saveAndStop completes the save for which an attempt was stopped, and ends the attempt. An attempt that is
// evacuating its node keeps its GPUs until the upload ends.
func (w *world) saveAndStop(a *attempt) {
	w.save(a)
	w.emit(a.job.ID, Checkpointed{Seconds(a.progress)})
	a.awaitsUpload = a.job.hasCheckpointSize() && a.stopOrder.Cause.Evacuates()
	if !a.awaitsUpload {
		w.requeue(a)
	}
}

// requeue ends an attempt that was ordered to stop, and queues its gang again.
func (w *world) requeue(a *attempt) {
	w.endForRestart(a, a.stopOrder.Cause)
	w.submit(a.job, time.Time{})
}

// resume cancels an attempt's stop, and lets it continue.
func (w *world) resume(a *attempt) {
	w.emit(a.job.ID, CalledOff{})
	a.updateProgress(w.now)
	a.stopOrder = nil
	a.paused = false
	a.awaitsUpload = false
	w.scheduleNext(a)
}
