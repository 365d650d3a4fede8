package keeper

import (
	"errors"
	"fmt"
	"testing"

	"github.com/gangd/gangd/plugins/driver/lane"
)

// fakeThrottle maps a GPU's UUID to its throttle reason. The reason "lost" simulates a failed query.
type fakeThrottle map[string]string

func (h fakeThrottle) Throttle(uuid string) ([]string, error) {
	switch h[uuid] {
	case "":
		return nil, nil
	case "lost":
		return nil, errors.New("GPU is lost")
	}
	return []string{h[uuid]}, nil
}

func TestThrottleState_ReportsOnlyChanges(t *testing.T) {
	known := throttleState{}
	laneGPUs := []lane.GPU{{UUID: "a"}, {UUID: "b"}}
	for _, c := range []struct {
		now  fakeThrottle
		want string
	}{
		{fakeThrottle{}, ""},
		{fakeThrottle{"b": "heat"}, "b [heat] "},
		{fakeThrottle{"b": "heat"}, ""},
		{fakeThrottle{"a": "power brake", "b": "lost"}, "a [power brake] "},
		{fakeThrottle{}, "a [] b [] "},
	} {
		got := ""
		for _, n := range known.poll(c.now.Throttle, laneGPUs) {
			got += fmt.Sprint(n.GpuUuid, " ", n.Reasons, " ")
		}
		if got != c.want {
			t.Errorf("throttle state %v: reported %q, want %q", c.now, got, c.want)
		}
	}
}
