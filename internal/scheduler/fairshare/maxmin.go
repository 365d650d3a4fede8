package fairshare

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// Entitle gives each tenant its weighted max-min share of so many GPUs.
func Entitle(tenants []gang.TenantShare, gpus int) {
	wants := make([]Want, len(tenants))
	for i, t := range tenants {
		d := t.Running + t.Wanted
		if t.MaxGPUs > 0 {
			d = min(d, t.MaxGPUs)
		}
		wants[i] = Want{float64(d), t.Weight}
	}
	for i, share := range MaxMin(wants, float64(gpus)) {
		tenants[i].Entitled = share
	}
}

// Want is what somebody could use, and the weight that counts for it.
type Want struct{ Demand, Weight float64 }

// MaxMin gives each its weighted max-min share of so much, by filling: those
// whose demand is met first, for their weight, leave the rest to the others.
func MaxMin(wants []Want, much float64) []float64 {
	order := make([]int, len(wants))
	weights := 0.0
	for i, w := range wants {
		order[i] = i
		weights += w.Weight
	}
	slices.SortStableFunc(order, func(a, b int) int {
		return cmp.Compare(wants[a].Demand/wants[a].Weight, wants[b].Demand/wants[b].Weight)
	})
	shares := make([]float64, len(wants))
	for _, i := range order {
		w := wants[i]
		shares[i] = min(w.Demand, much*w.Weight/weights)
		much -= shares[i]
		weights -= w.Weight
	}
	return shares
}
