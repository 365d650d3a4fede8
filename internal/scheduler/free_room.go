package scheduler

import (
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// Code returns a pending gang's wait code, without the cost of describing it. It is empty for other gangs.
func (x *Explainer) Code(id gang.ID) gang.Code {
	if w := x.e.queue.byID[id]; w != nil {
		return w.wait.code
	}
	return ""
}

// HasRoom reports whether the free GPUs and the quotas have room for a pending gang. It ignores
// whatever keeps the gang from starting, such as a hold, a reservation or a download.
func (x *Explainer) HasRoom(id gang.ID) bool {
	w := x.e.queue.byID[id]
	if w == nil {
		return false
	}
	gpus := x.fewestFreeGPUs(w.shape)
	return gpus > 0 && w.exceededQuota(gpus) == nil
}

// WouldHaveRoom is HasRoom for a gang that is not pending. It has to derive the gang's shape, and so takes
// a few microseconds.
func (x *Explainer) WouldHaveRoom(g Gang) bool {
	e := x.e
	g.Within = slices.DeleteFunc(slices.Clone(g.Within), func(name string) bool { return !e.cluster.HasSubset(name) })
	s, err := e.shapes.of(g)
	if err != nil {
		return false
	}
	gpus := x.fewestFreeGPUs(s)
	if gpus == 0 {
		return false
	}
	if e.runs.byID[g.ID] != nil { // its last attempt still holds its part of the quotas
		return true
	}
	tenant := e.ledger.Accounts()[g.Spec.Tenant]
	return tenant == nil || tenant.Allows(gpus)
}

// fewestFreeGPUs returns the smallest size of a shape that fits on the free GPUs, or 0 if none does.
func (x *Explainer) fewestFreeGPUs(s *shape) int {
	fewest, known := x.fitting[s.key]
	if known {
		return fewest
	}
	for _, z := range s.sizes {
		z.Request = z.Grown()
		if (fewest == 0 || z.GPUs() < fewest) && x.e.shapes.fits(&z) {
			fewest = z.GPUs()
		}
	}
	x.fitting[s.key] = fewest
	return fewest
}
