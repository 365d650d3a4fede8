package state

import (
	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// Obstacle is the reason that a gang does not start on free GPUs. The zero value means that there is none.
type Obstacle struct {
	Code client.WaitCode
	By   gang.ID
}

// WaitState holds a gang's last reported wait reason and position.
type WaitState struct {
	Obstacle
	// Shared is set if the reason is that of the gang's class. Flagged is set if the reason must be recomputed.
	Shared, Flagged bool
	// Position is the gang's queue position, from 1, as of the last call to order.QueueOrder.
	Position int
}

// classWait is the reason that the gangs of a class share.
type classWait struct {
	Obstacle
	// Lost is set if TenantWait.Lost is set for any tenant of the class.
	Lost    bool
	Flagged []*Pending
}

// TenantWait overrides a class's reason for one tenant's gangs.
type TenantWait struct {
	// Lost is set if the gangs would have fitted, but another tenant of their tier took the GPUs.
	Lost      bool
	OverQuota bool
}

// Flag marks the gang's wait code for recomputation after the decision.
func (w *Pending) Flag() {
	if q := w.Subqueue; q != nil && !w.Wait.Flagged {
		q.Class.Wait.Flagged = append(q.Class.Wait.Flagged, w)
		w.Wait.Flagged = true
	}
}
