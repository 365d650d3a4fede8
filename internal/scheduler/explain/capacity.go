package explain

import (
	"slices"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/contract"
	"github.com/gangd/gangd/internal/scheduler/shape"
	"github.com/gangd/gangd/internal/scheduler/stage/admit"
)

// Code returns a pending gang's wait code, without the cost of describing it. It is empty for other gangs.
func (ex *Explainer) Code(id gang.ID) client.WaitCode {
	if pending := ex.e.Queue.ByID[id]; pending != nil {
		return pending.Wait.Code
	}
	return ""
}

// DefersRestart reports whether a preempted gang leaves the free GPUs to higher tiers, which keep needing them.
func (ex *Explainer) DefersRestart(id gang.ID) bool {
	pending := ex.e.Queue.ByID[id]
	return pending != nil && admit.RestartsAt(ex.e, pending).After(ex.e.Now)
}

// HasCapacity reports whether a pending gang fits on the free GPUs and within its quotas. It ignores anything else
// that keeps the gang from starting, such as a hold, a reservation or a download.
func (ex *Explainer) HasCapacity(id gang.ID) bool {
	pending := ex.e.Queue.ByID[id]
	if pending == nil {
		return false
	}
	gpus := ex.fewestFreeGPUs(pending.Shape)
	return gpus > 0 && admit.ExceededQuota(pending, gpus) == nil
}

// WouldHaveCapacity is HasCapacity for a gang that is not pending. It has to derive the gang's shape, and so takes a
// few microseconds.
func (ex *Explainer) WouldHaveCapacity(g contract.Gang) bool {
	e := ex.e
	g.Within = slices.DeleteFunc(slices.Clone(g.Within), func(name string) bool { return !e.Cluster.HasSubset(name) })
	s, err := e.Shapes.Of(g)
	if err != nil {
		return false
	}
	gpus := ex.fewestFreeGPUs(s)
	if gpus == 0 {
		return false
	}
	if e.Runs.ByID[g.ID] != nil { // The gang's last attempt still holds its part of the quotas.
		return true
	}
	tenant := e.Ledger.Accounts()[g.Spec.Tenant]
	return tenant == nil || tenant.Allows(gpus)
}

// fewestFreeGPUs returns the smallest size of a shape that fits on the free GPUs, or 0 if none does.
func (ex *Explainer) fewestFreeGPUs(s *shape.Shape) int {
	fewest, known := ex.fitting[s.Key]
	if known {
		return fewest
	}
	for _, size := range s.Sizes {
		size.Request = size.AfterTransfers()
		if (fewest == 0 || size.GPUs() < fewest) && ex.e.Shapes.Fits(&size) {
			fewest = size.GPUs()
		}
	}
	ex.fitting[s.Key] = fewest
	return fewest
}
