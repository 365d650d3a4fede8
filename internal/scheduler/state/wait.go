package state

import (
	"github.com/gangd/gangd/internal/gang"
)

// Obstacle is why a gang does not start on free GPUs. The zero value is none.
type Obstacle struct {
	Code gang.Code
	By   gang.ID
}

// WaitState is what was last reported of a gang.
type WaitState struct {
	Obstacle
	// Shared is set if that is its class's reason. flagged is set if its reason must be found again.
	Shared, Flagged bool
	// Position is its place in the queue, from 1, as of the last cache.QueueOrder.
	Position int
}

// classWait is the reason that the gangs of a class share.
type classWait struct {
	Obstacle
	// Lost is set if that is set for one of its tenants.
	Lost    bool
	Flagged []*Pending
}

// TenantWait overrides a class's reason for one tenant's gangs.
type TenantWait struct {
	// Lost is set if they would have fitted, but another tenant of their tier took the GPUs.
	Lost      bool
	OverQuota bool
}

// Flag has the gang's wait code found again after the decision.
func (w *Pending) Flag() {
	if q := w.Subqueue; q != nil && !w.Wait.Flagged {
		q.Class.Wait.Flagged = append(q.Class.Wait.Flagged, w)
		w.Wait.Flagged = true
	}
}
