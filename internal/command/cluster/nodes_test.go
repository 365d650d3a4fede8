package cluster

import (
	"testing"

	"github.com/gangd/gangd/gangd/client"
)

// The model and memory that all GPUs of a node share are printed once, above their table.
func TestCommonGPUText_RequiresTheSameModelAndMemory(t *testing.T) {
	h100 := client.GPUStatus{Model: "H100-80GB", MemoryMiB: 81920}
	a100 := client.GPUStatus{Model: "A100-80GB", MemoryMiB: 81920}
	half := h100
	half.MemoryMiB = 40960
	for _, c := range []struct {
		gpus []client.GPUStatus
		want string
	}{
		{nil, ""}, {[]client.GPUStatus{h100, h100}, " x H100-80GB, 80 GiB"}, {[]client.GPUStatus{h100, a100}, ""}, {[]client.GPUStatus{h100, half}, ""},
	} {
		if got := commonGPUText(c.gpus); got != c.want {
			t.Errorf("%v: got %q, want %q", c.gpus, got, c.want)
		}
	}
}

func TestWarmGPUs_ExcludesALostLane(t *testing.T) {
	n := client.NodeStatus{Free: 2, GPUs: []client.GPUStatus{{Lane: "idle", Healthy: true}, {Lane: "lost"}, {Healthy: true}}}
	if got := warmGPUs(n); got != 1 {
		t.Errorf("%d warm GPUs, want 1", got)
	}
	if got := gangCell(n.GPUs[1]); got != "" {
		t.Errorf("the lost lane's GPU is labelled %q", got)
	}
}

func TestWarmGPUs_IsZeroOnASilentNode(t *testing.T) {
	n := client.NodeStatus{State: "silent", GPUs: []client.GPUStatus{{Lane: "idle", Healthy: true}}}
	if got := warmGPUs(n); got != 0 {
		t.Errorf("got %d warm GPUs, want 0 because none is free", got)
	}
}
