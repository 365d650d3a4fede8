package command

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/gang"
)

func TestPools(t *testing.T) {
	scaled := startAgent(t, &fakeScheduler{pools: gang.Pools{MaxHourlyCost: 2000, Pools: []gang.PoolStatus{{
		Name: "h100", NodeClass: "gpu", GPU: "H100-80GB", GPUsPerNode: 8, Min: 2, Max: 16, Ready: 4, Pending: 3, Draining: 1, Wanted: 8,
		Reason: "nodes were ordered for pending gangs", HourlyPrice: 55, HourlyCost: 440, Boot: 8 * time.Minute,
	}, {
		Name: "h100-spot", NodeClass: "h100-spot", GPU: "H100-80GB", GPUsPerNode: 8, Spot: true, Max: 64, Pending: 3, Overdue: 2, Unavailable: 1, Wanted: 4,
		Reason: "spot nodes are being reclaimed", HourlyPrice: 22, HourlyCost: 88, Boot: 10 * time.Minute,
	}}}})
	for golden, s := range map[string]session{
		"pools":      {args: []string{"pools"}, address: scaled},
		"pools-json": {args: []string{"pools", "-json"}, address: scaled},
		"pools-none": {args: []string{"pools"}, address: startAgent(t, &fakeScheduler{})},
	} {
		code, out, errOut := runCLI(t.Context(), s)
		commandtest.CompareGolden(t, golden, transcript(s, code, out, errOut))
	}
}
