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

// WaitState holds a gang's last reported wait reason and queue position.
type WaitState struct {
	Obstacle
	// Shared is set if the gang has the same reason as its ShapeClass. Stale is set if the reason must be recomputed.
	Shared, Stale bool
	// Position is the gang's queue position, from 1, as of the last call to order.QueueOrder.
	Position int
}

// classWait is the wait reason that the gangs of a ShapeClass share. StaleGangs lists the gangs whose own reasons
// must be recomputed.
type classWait struct {
	Obstacle
	// LostToOtherTenant is set if the field of that name is set for any tenant of the class.
	LostToOtherTenant bool
	StaleGangs        []*Pending
}

// TenantWait holds the wait reasons that apply to one tenant's gangs in a ShapeClass. They override the class's reason.
type TenantWait struct {
	// LostToOtherTenant is set if the gangs would have fitted, but another tenant of their tier took the GPUs.
	LostToOtherTenant bool
	OverQuota         bool
}

// InvalidateWaitReason marks the gang's wait reason as stale, so that it is recomputed after the decision.
func (p *Pending) InvalidateWaitReason() {
	if q := p.Subqueue; q != nil && !p.Wait.Stale {
		q.Class.SharedReason.StaleGangs = append(q.Class.SharedReason.StaleGangs, p)
		p.Wait.Stale = true
	}
}
