package fairshare

import (
	"cmp"
	"slices"
)

// Divide returns each tenant's weighted max-min share of gpus. It divides first among the organizations, and then
// among each organization's tenants. It adds the shares of both levels to granted. Amounts that are already in
// granted count against the quotas.
func Divide(tenants []*Account, demands []float64, gpus float64, granted map[*Account]float64) []float64 {
	want := func(a *Account, demand float64) WeightedDemand {
		if a.MaxGPUs > 0 {
			demand = min(demand, float64(a.MaxGPUs)-granted[a])
		}
		return WeightedDemand{demand, a.Weight}
	}
	var tops []WeightedDemand
	var tenantsOf [][]int // the tenants of each entry in tops, as indexes into tenants
	position := make(map[*Account]int)
	for i, t := range tenants {
		at, known := position[t.parent]
		if !known {
			at = len(tops)
			tops = append(tops, WeightedDemand{})
			tenantsOf = append(tenantsOf, nil)
		}
		if t.parent != nil {
			position[t.parent] = at
		}
		tops[at] = want(t.Top(), tops[at].Demand+want(t, demands[i]).Demand)
		tenantsOf[at] = append(tenantsOf[at], i)
	}
	shares := make([]float64, len(tenants))
	for at, share := range MaxMin(tops, gpus) {
		first := tenantsOf[at][0]
		granted[tenants[first].Top()] += share
		if tenants[first].parent == nil {
			shares[first] = share
			continue
		}
		var wants []WeightedDemand
		for _, i := range tenantsOf[at] {
			wants = append(wants, want(tenants[i], demands[i]))
		}
		for n, part := range MaxMin(wants, share) {
			i := tenantsOf[at][n]
			shares[i] = part
			granted[tenants[i]] += part
		}
	}
	return shares
}

// WeightedDemand is one competitor's demand and its fair-share weight.
type WeightedDemand struct{ Demand, Weight float64 }

// MaxMin divides total into weighted max-min shares by progressive filling. Competitors are served in order of demand
// per weight, and any share that one does not need goes to the others.
func MaxMin(demands []WeightedDemand, total float64) []float64 {
	order := make([]int, len(demands))
	weights := 0.0
	for i, d := range demands {
		order[i] = i
		weights += d.Weight
	}
	slices.SortStableFunc(order, func(a, b int) int {
		return cmp.Compare(demands[a].Demand/demands[a].Weight, demands[b].Demand/demands[b].Weight)
	})
	shares := make([]float64, len(demands))
	for _, i := range order {
		d := demands[i]
		shares[i] = min(d.Demand, total*d.Weight/weights)
		total -= shares[i]
		weights -= d.Weight
	}
	return shares
}
