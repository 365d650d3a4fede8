package api

import (
	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

func laneParkingView(l gang.LaneParking) client.LaneParking {
	return client.LaneParking{
		Lane: string(l.Lane), GPUs: l.GPUs, Active: l.Active, ActiveBytes: l.ActiveBytes, UsedBytes: l.UsedBytes, BudgetBytes: l.BudgetBytes,
		Switching: l.Switching,
		Parked:    viewAll(l.Parked, func(m gang.ParkedModel) client.ParkedModel { return client.ParkedModel(m) }),
	}
}

func parkingSummaryView(s gang.ParkingSummary) client.ParkingSummary {
	return client.ParkingSummary{
		Lanes: s.Lanes, UsedBytes: s.UsedBytes, BudgetBytes: s.BudgetBytes,
		Models: viewAll(s.Models, func(m gang.ModelParking) client.ModelParking { return client.ModelParking(m) }),
	}
}

func modelLocationView(l gang.ModelLocation) client.ModelLocation { return client.ModelLocation(l) }
