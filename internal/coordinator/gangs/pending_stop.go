package gangs

import (
	"cmp"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// PendingStop returns the request to stop after a last save, or the zero value.
func (g *Gang) PendingStop() gang.PendingStop { return g.rec.PendingStop }

// StopRequested reports whether the gang is running and has a PendingStop.
func (g *Gang) StopRequested() bool {
	return g.rec.State == gang.Running && g.rec.PendingStop.Action != ""
}

// HasLastSave reports whether a checkpoint holds all the work done before the stop request.
func (g *Gang) HasLastSave() bool {
	s := g.OwnCheckpoint()
	return s != nil && s.At >= g.rec.PendingStop.Since
}

// RequestStop stores a stop request, or amends the pending one. A forced request stays forced, because the ranks may
// already have received SIGTERM.
func (t *Table) RequestStop(g *Gang, o gang.StopOptions) {
	r := t.edit(g)
	now := t.step.Now()
	r.PendingStop = gang.PendingStop{
		Action: o.Action, Force: o.Force || r.PendingStop.Force, Since: cmp.Or(r.PendingStop.Since, gang.Millis(now)),
		Deadline: gang.Millis(now.Add(cmp.Or(o.Timeout, gang.DefaultStopTimeout))),
	}
	if r.State == gang.Running {
		r.StopError = ""
	}
}

// WithdrawStop removes the pending request, if any, and the hold that came with it.
func (t *Table) WithdrawStop(g *Gang) {
	if g.rec.PendingStop.Action != "" {
		r := t.edit(g)
		r.PendingStop = gang.PendingStop{}
		r.Held = false
		r.OperatorHold = false
	}
}

// StopTimedOut withdraws the request, and records why.
func (t *Table) StopTimedOut(g *Gang) {
	t.stopFailed(g, fmt.Sprintf("the %s was abandoned, because no save completed within its timeout", g.rec.PendingStop.Action))
	t.WithdrawStop(g)
}

// recordUnsavedStop records the work that a gang loses if its attempt ends before the requested save.
func (t *Table) recordUnsavedStop(g *Gang) {
	if !g.StopRequested() || g.HasLastSave() {
		return
	}
	lost := "its work"
	if s := g.NewestCheckpoint(); s != nil {
		lost = "its work since " + time.UnixMilli(s.At).UTC().Format(time.DateTime) + " UTC"
	}
	t.stopFailed(g, "it stopped without a last save, so no checkpoint has "+lost)
}

func (t *Table) stopFailed(g *Gang, why string) {
	if cause := cmp.Or(g.rec.CheckpointError, g.rec.CheckpointWarning); cause != "" {
		why += "; " + cause
	}
	t.edit(g).StopError = step.Clip(why)
}
