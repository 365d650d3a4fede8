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
	pending := e.state.Queue.ByID[ev.ID]
	if pending == nil {
		return fmt.Errorf("set the checkpoint of gang %s: %w", ev.ID, ErrUnknown)
	}
	uploaded := pending.Upload != UploadDone && ev.Upload == UploadDone && ev.Done >= pending.Done
	if uploaded && pending.UploadTime == 0 { // This was the gang's first upload.
		pending.UploadTime = e.state.Now.Sub(pending.Submitted)
	}
	e.state.Queue.Amend(pending, func() {
		pending.Home = ev.Home
		pending.Upload = ev.Upload
		pending.Done = ev.Done
		pending.Estimate = contract.ExtendPast(pending.Estimate, pending.Done)
	})
	e.state.Step.LostCapacity = e.state.Step.LostCapacity || ev.Upload != UploadDone
	return nil
}

// canRestore reports whether a gang could restore its checkpoint on a placement now.
func canRestore(pending *state.Pending, placed *placement.Result) bool {
	if pending.Upload != UploadAtHome {
		return pending.Upload == UploadDone
	}
	home := pending.HomeNodes()
	notHome := func(m gang.Member) bool { return !slices.Contains(home, m.Node) }
	return len(home) == len(placed.Members) && !slices.ContainsFunc(placed.Members, notHome)
}

// dropUntilUploaded drops the plan of a gang that cannot restore on the plan's nodes yet, so that no GPUs stay idle
// during the upload.
func (e *Engine) dropUntilUploaded(p *state.Plan, pending *state.Pending) {
	e.callOff(p)
	shrinks := len(p.Target.Members) < len(pending.HomeNodes())
	// A restart on the old nodes would undo the move or the growth, which the engine would then order again.
	if p.Resizes && !shrinks {
		e.state.Queue.Amend(pending, func() { pending.Upload = UploadAwaited })
	}
}

// liftHomeRestriction lets a new run use nodes other than those that have its checkpoint, so that it can move or resize later.
func (e *Engine) liftHomeRestriction(r *state.Run, pending *state.Pending) {
	r.Size.Home = nil
	if pending.Upload != UploadAtHome {
		return
	}
	g := pending.Gang
	g.Upload = UploadDone
	g.Accepted = true
	if s, err := e.state.Shapes.Of(g); err == nil {
		r.Shape = s
	}
}
