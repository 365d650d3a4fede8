package command

import (
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
)

func TestPools(t *testing.T) {
	scaled := startAgent(t, &fakeScheduler{pools: client.Pools{HourlyCost: 528, MaxHourlyCost: 2000, Pools: []client.PoolStatus{{
		Name: "h100", NodeClass: "gpu", GPU: "H100-80GB", GPUsPerNode: 8, Min: 2, Max: 16, Ready: 4, Pending: 3, Draining: 1, Wanted: 8,
		Reason: "nodes were ordered for pending gangs", HourlyPrice: 55, HourlyCost: 440, BootMillis: 8 * time.Minute.Milliseconds(),
	}, {
		Name: "h100-spot", NodeClass: "h100-spot", GPU: "H100-80GB", GPUsPerNode: 8, Spot: true, Max: 64, Pending: 3, Overdue: 2, Unavailable: 1, Wanted: 4,
		Reason: "spot nodes are being reclaimed", HourlyPrice: 22, HourlyCost: 88, BootMillis: 10 * time.Minute.Milliseconds(),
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
