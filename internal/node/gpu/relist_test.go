package gpu

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

func TestMonitor_UpdatesIslandsWhenNVLinksComeUpLate(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	joined := false
	m, err := NewMonitor(MonitorConfig{Library: openMock(t, Mock{}), Log: hclog.NewNullLogger(), Changed: func(inv Inventory) {
		joined = !slices.ContainsFunc(inv.GPUs, func(s Status) bool { return s.GPU.Island != 0 || s.GPU.NVLinks != 18 })
		if joined {
			cancel()
		}
	}})
	if err != nil {
		t.Fatal(err)
	}
	for i, c := range m.health.states { // the topology as listed while all links are down
		c.gpu.Island = i
		c.gpu.NVLinks = 0
	}
	m.Run(ctx)
	if !joined {
		t.Errorf("GPUs = %+v, want all in island 0 with 18 NVLinks", m.published)
	}
}

func TestHealth_DetectsMissingFabricManager(t *testing.T) {
	gpus := []GPU{{UUID: "a"}, {UUID: "b", Index: 1, Island: 1}}
	for name, c := range map[string]struct {
		gpus, links int
		healthy     bool
	}{
		"untrained links": {2, 0, false},
		"NVLink disabled": {2, Unknown, true},
		"a single GPU":    {1, 0, true},
	} {
		h := NewHealth(gpus[:c.gpus], DefaultPolicy())
		now := time.Unix(1, 0)
		h.RecordProbe(now, now, "a", Probe{Fabric: FabricWaiting, NVLinks: c.links})
		if s := h.Statuses()[0]; s.Healthy != c.healthy {
			t.Errorf("%s: healthy = %t: %s", name, s.Healthy, s.Reason)
		}
	}
}
