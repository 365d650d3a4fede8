package leader

import (
	"cmp"
	"maps"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// maxParkedLabels limits the series of gangd_parked_lanes, because tenants choose model names.
	maxParkedLabels = 64
	// otherParked is the label for all further models. It is not a valid model name.
	otherParked = "(other)"
)

var (
	parkedLanesDesc   = gaugeDesc("gangd_parked_lanes", "Lanes that have a model parked in host RAM, summed over its versions. Models beyond 64 are summed as (other).", "model")
	parkingUsedDesc   = gaugeDesc("gangd_parking_used_bytes", "Host RAM that lanes use for active and parked models.")
	parkingBudgetDesc = gaugeDesc("gangd_parking_budget_bytes", "The RAM for models of all lanes that can switch models.")
)

func collectParking(out chan<- prometheus.Metric, s *client.ParkingSummary) {
	s = cmp.Or(s, new(client.ParkingSummary))
	sendGauge(out, parkingUsedDesc, s.UsedBytes)
	sendGauge(out, parkingBudgetDesc, s.BudgetBytes)
	for model, lanes := range parkedLanesByLabel(s.Models) {
		sendGauge(out, parkedLanesDesc, lanes, model)
	}
}

// parkedLanesByLabel counts parked lanes by model. The models with the most lanes keep their names, and the rest
// share otherParked.
func parkedLanesByLabel(models []client.ModelParking) map[string]int {
	lanes := make(map[string]int)
	for _, m := range models {
		lanes[gang.ModelName(m.Model)] += m.ParkedLanes
	}
	names := slices.SortedFunc(maps.Keys(lanes), func(a, b string) int { return cmp.Or(lanes[b]-lanes[a], cmp.Compare(a, b)) })
	for _, name := range names[min(len(names), maxParkedLabels):] {
		lanes[otherParked] += lanes[name]
		delete(lanes, name)
	}
	return lanes
}
