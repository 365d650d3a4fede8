package gangs

import (
	"slices"

	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// Unfenced lists the earlier lanes that may have unflushed writes.
func (g *Gang) Unfenced() []gang.UnfencedLane { return g.rec.Unfenced }

// EndAwaitsFence reports whether a stopped gang with unfenced lanes has yet to be requeued, or to fail.
func (g *Gang) EndAwaitsFence() bool {
	failing := g.rec.State == gang.Stopping && g.rec.Target == gang.Failed
	return len(g.rec.Unfenced) > 0 && (g.rec.State == gang.Recovering || g.rec.State == gang.Preempting || failing)
}

// FenceProblem says what waits for one of the gang's unfenced lanes.
func (g *Gang) FenceProblem(u gang.UnfencedLane) string {
	if g.BlocksSuccessors() {
		return "new gangs that may share its files are " + u.Problem("this gang")
	}
	return u.Problem("the last attempt")
}

// AwaitFence holds a gang until Fence is called for the lane. A repeated call updates GoneAt.
func (q *Queue) AwaitFence(g *Gang, lane gang.UnfencedLane) {
	switch i := slices.IndexFunc(g.rec.Unfenced, func(u gang.UnfencedLane) bool { return u.Lane == lane.Lane }); {
	case i < 0:
		q.setUnfenced(g, append(slices.Clip(g.rec.Unfenced), lane))
	case g.rec.Unfenced[i].GoneAt != lane.GoneAt:
		q.setUnfenced(g, slices.Replace(slices.Clone(g.rec.Unfenced), i, i+1, lane))
	}
}

// Fence ends a gang's wait for the matching lanes, and reports whether there were any.
func (q *Queue) Fence(g *Gang, match func(gang.UnfencedLane) bool) bool {
	found := slices.ContainsFunc(g.rec.Unfenced, match)
	if found && g.EndAwaitsFence() && g.rec.Times.Ended != 0 {
		q.gangs.edit(g).Times.Ended = gang.Millis(q.step.Now()) // retention counts from it
	}
	if found {
		q.setUnfenced(g, append([]gang.UnfencedLane(nil), slices.DeleteFunc(slices.Clone(g.rec.Unfenced), match)...))
	}
	return found
}

// AwaitingFence lists the gangs with unfenced lanes, by ID.
func (q *Queue) AwaitingFence() (out []*Gang) {
	for _, id := range step.SortedKeys(q.unfenced) {
		out = append(out, q.unfenced[id])
	}
	return out
}

func (q *Queue) setUnfenced(g *Gang, lanes []gang.UnfencedLane) {
	q.gangs.edit(g).Unfenced = lanes
	q.TrackFencing(g)
	q.step.Notify(g.rec.ID)
	if g.inEngine {
		q.ReportHeld(g)
	}
}

// TrackFencing updates AwaitingFence and UnfencedPredecessor for a changed or restored gang.
func (q *Queue) TrackFencing(g *Gang) {
	if delete(q.unfenced, g.rec.ID); len(g.rec.Unfenced) > 0 {
		q.unfenced[g.rec.ID] = g
	}
	q.trackPredecessor(g)
}
