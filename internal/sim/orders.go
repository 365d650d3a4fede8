package sim

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// carryOut does what the engine decided.
func (w *world) carryOut(d scheduler.Decision) error {
	switch d := d.(type) {
	case scheduler.Start:
		j := w.jobs[d.ID]
		if j == nil || j.stage != waiting || d.Attempt != j.attempts+1 || d.Placement.GPUs() != d.GPUs || !w.free(d.Placement) || !j.canRestore(d.Placement) {
			return fmt.Errorf("the scheduler made an invalid start: attempt %d of gang %s on %v", d.Attempt, d.ID, d.Placement)
		}
		w.start(j, d)
	case scheduler.Stop:
		a, err := w.ordered(d.ID, d.Attempt)
		if err != nil {
			return err
		}
		w.stop(a, d)
	case scheduler.CallOff:
		a, err := w.ordered(d.ID, d.Attempt)
		if err != nil {
			return err
		}
		w.carryOn(a)
	case scheduler.Wait:
		if w.options.Brief {
			return nil
		}
		for i, reason := range w.engine.Reasons(d.IDs) {
			w.tell(d.IDs[i], w.downloads.explain(d.IDs[i], Pending{d.Code, reason}))
		}
	case scheduler.Preload:
		return w.lanes.loadInBackground(d)
	case scheduler.Reserve:
		w.tell(d.ID, Reserved{Seconds(d.Start.Sub(epoch)), d.MovedBy})
	default:
		return fmt.Errorf("unsupported scheduler decision %T", d)
	}
	return nil
}

// free reports whether nobody holds any of the GPUs, and all of them exist.
func (w *world) free(p gang.Placement) bool {
	for _, m := range p {
		n := w.nodes[m.Node]
		gpus := cluster.MaskOf(m.GPUs)
		if n == nil || !cluster.MaskOf(n.indexes()).Has(gpus) || n.held&gpus != 0 {
			return false
		}
	}
	return len(p) > 0
}

// ordered finds the attempt that the engine speaks of.
func (w *world) ordered(id gang.ID, number int) (*attempt, error) {
	j := w.jobs[id]
	if j == nil || j.attempt == nil || j.attempt.number != number {
		return nil, fmt.Errorf("the scheduler stopped attempt %d of gang %s, which is not running", number, id)
	}
	return j.attempt, nil
}

// stop has an attempt end as it was ordered: at once, or once it has saved
// what it has done. While it still loads there is nothing to save.
func (w *world) stop(a *attempt, d scheduler.Stop) {
	switch d.Cause {
	case scheduler.Preempted:
		w.tell(d.ID, Preempting{d.For, d.Mode})
	case scheduler.Moved:
		w.tell(d.ID, Moving{d.For, d.Mode})
	case scheduler.Resized:
		w.tell(d.ID, Resizing{a.gpus, d.To})
	}
	saving := a.stands
	a.order = &d
	if d.Mode == scheduler.Hard || a.job.Spec.Checkpoint == nil || w.now < a.from {
		w.repeat(a)
		return
	}
	if saving { // periodically, or for another order, which this one replaces
		return
	}
	a.settle(w.now)
	a.stands = true
	at := w.now + a.job.Spec.Checkpoint.Cost
	do := func() { w.saveAndStop(a) }
	if by := d.By.Sub(epoch); !d.By.IsZero() && by < at {
		at = by
		do = func() { w.repeat(a) } // there is not time enough
	}
	w.agenda.foresee(a, at, do)
}

// saveAndStop completes the save for which an attempt was stopped, and ends the attempt. One that
// leaves its node keeps its GPUs until the upload ends.
func (w *world) saveAndStop(a *attempt) {
	w.save(a)
	w.tell(a.job.ID, Checkpointed{Seconds(a.done)})
	a.awaitsUpload = a.job.hasSize() && a.order.Cause.Evacuates()
	if !a.awaitsUpload {
		w.repeat(a)
	}
}

// repeat ends an attempt that was ordered to, and queues its gang again.
func (w *world) repeat(a *attempt) {
	w.endToRepeat(a, a.order.Cause)
	w.submit(a.job, time.Time{})
}

// carryOn lets an attempt that was to stop go on.
func (w *world) carryOn(a *attempt) {
	w.tell(a.job.ID, CalledOff{})
	a.settle(w.now)
	a.order = nil
	a.stands = false
	a.awaitsUpload = false
	w.foresee(a)
}
