package api

import (
	"net/http"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
)

func (s *Server) pools(w http.ResponseWriter, r *http.Request) error {
	pools, err := s.scheduler.Pools(r.Context())
	if err != nil {
		return err
	}
	rest.WriteJSON(w, http.StatusOK, poolsView(pools))
	return nil
}

func poolsView(in gang.Pools) client.Pools {
	out := client.Pools{Pools: []client.PoolStatus{}, MaxHourlyCost: in.MaxHourlyCost}
	for _, p := range in.Pools {
		out.HourlyCost += p.HourlyCost
		out.Pools = append(out.Pools, client.PoolStatus{
			Name: p.Name, NodeClass: p.NodeClass, GPU: p.GPU, GPUsPerNode: p.GPUsPerNode, Spot: p.Spot, Min: p.Min, Max: p.Max,
			Ready: p.Ready, Pending: p.Pending, Draining: p.Draining, Unavailable: p.Unavailable, Overdue: p.Overdue,
			Wanted: p.Wanted, Reason: p.Reason,
			HourlyPrice: p.HourlyPrice, HourlyCost: p.HourlyCost, BootMillis: p.Boot.Milliseconds(),
		})
	}
	return out
}
