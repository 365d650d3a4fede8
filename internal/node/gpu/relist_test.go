package gpu

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

func TestNVLinksThatComeUpLateJoinTheirIsland(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	joined := false
	m, err := NewMonitor(MonitorConfig{Library: openMock(t, Mock{}), Log: hclog.NewNullLogger(), Changed: func(inv Inventory) {
		if joined = !slices.ContainsFunc(inv.GPUs, func(s Status) bool { return s.GPU.Island != 0 || s.GPU.NVLinks != 18 }); joined {
			cancel()
		}
	}})
	if err != nil {
		t.Fatal(err)
	}
	for i, c := range m.health.conditions { // as listed while all links are down
		c.gpu.Island, c.gpu.NVLinks = i, 0
	}
	if m.Run(ctx); !joined {
		t.Errorf("GPUs: %+v", m.published)
	}
}
