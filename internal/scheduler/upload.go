package scheduler

import (
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/state"
)

func (ev CheckpointSet) apply(e *Engine) error {
	w := e.state.Queue.ByID[ev.ID]
	if w == nil {
		return fmt.Errorf("set the checkpoint of gang %s: %w", ev.ID, ErrUnknown)
	}
	uploaded := w.Upload != UploadDone && ev.Upload == UploadDone && ev.Done >= w.Done
	if uploaded && w.UploadTime == 0 { // This was the gang's first upload.
		w.UploadTime = e.state.Now.Sub(w.Submitted)
	}
	e.state.Queue.Amend(w, func() {
		w.Home = ev.Home
		w.Upload = ev.Upload
		w.Done = ev.Done
		w.Estimate = contract.Outlasting(w.Estimate, w.Done)
	})
	e.state.Step.LostCapacity = e.state.Step.LostCapacity || ev.Upload != UploadDone
	return nil
}

// canRestore reports whether a gang could restore its checkpoint on a placement now.
func canRestore(w *state.Pending, f *placement.Result) bool {
	if w.Upload != UploadAtHome {
		return w.Upload == UploadDone
	}
	home := w.HomeNodes()
	notHome := func(m gang.Member) bool { return !slices.Contains(home, m.Node) }
	return len(home) == len(f.Members) && !slices.ContainsFunc(f.Members, notHome)
}

// dropUntilUploaded drops the plan of a gang that cannot restore on the plan's nodes yet, so that no GPUs stay idle
// during the upload.
func (e *Engine) dropUntilUploaded(p *state.Plan, w *state.Pending) {
	e.callOff(p)
	shrinks := len(p.Target.Members) < len(w.HomeNodes())
	if p.Resizes && !shrinks { // A restart on the old nodes would undo the move or the growth, which the engine would then order again.
		e.state.Queue.Amend(w, func() { w.Upload = UploadAwaited })
	}
}

// liftHomeRestriction lets a new run use nodes other than those that have its checkpoint, so that it can move or resize later.
func (e *Engine) unpin(r *state.Run, w *state.Pending) {
	r.Size.Home = nil
	if w.Upload != UploadAtHome {
		return
	}
	g := w.Gang
	g.Upload = UploadDone
	g.Accepted = true
	if s, err := e.state.Shapes.Of(g); err == nil {
		r.Shape = s
	}
}
