package scheduler

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/explain"
)

// Explainer returns an explainer for a time at or after the last event.
func (e *Engine) Explainer(now time.Time) *Explainer {
	return explain.New(e.state, now)
}

// IsPending reports whether a gang is in the queue.
func (e *Engine) IsPending(id gang.ID) bool { return e.state.Queue.ByID[id] != nil }

// Reasons returns the wait reason of each gang. The reason is empty for a gang that is not pending.
func (e *Engine) Reasons(ids []gang.ID) []string {
	explainer := e.Explainer(e.state.Now)
	out := make([]string, len(ids))
	for i, id := range ids {
		if pending := e.state.Queue.ByID[id]; pending != nil {
			out[i] = explainer.ReasonOf(pending).String()
		}
	}
	return out
}

// FirstStep returns when a placed gang took, or is expected to take, its first step. It returns the zero time for other gangs.
func (e *Engine) FirstStep(id gang.ID) time.Time {
	if r := e.state.Runs.ByID[id]; r != nil {
		return r.Ready
	}
	return time.Time{}
}

// OmitWaits stops the engine from tracking why gangs are pending. Wait decisions and reasons
// are then unavailable; all other decisions are unchanged.
func (e *Engine) OmitWaits() { e.waits.Omitted = true }
