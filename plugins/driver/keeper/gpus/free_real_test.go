package gpus

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/node/gpu"
	"github.com/gangd/gangd/internal/node/gpu/nvmltest"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
)

func TestAwaitFree_IgnoresDisplayServerAndLostNeighbor(t *testing.T) {
	nvmltest.Run(t, func(d *nvmltest.Driver) {
		d.Set("processes", "4 g 1234 4")
		d.Set("lost.3")
		open := Opener(lane.Node{NVML: gpu.NVMLReal}, hclog.NewNullLogger())
		if err := awaitFree(t.Context(), open, []lane.GPU{{Index: 4, UUID: nvmltest.UUID(4)}}); err != nil {
			t.Error(err)
		}
	})
}

func TestAwaitFree_BlamesTheNodeForAStall(t *testing.T) {
	nvmltest.Run(t, func(d *nvmltest.Driver) {
		d.Set("stall")
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		open := Opener(lane.Node{NVML: gpu.NVMLReal}, hclog.NewNullLogger())
		if err := awaitFree(ctx, open, []lane.GPU{{UUID: nvmltest.UUID(0)}}); !errors.Is(err, machine.ErrGPUsNotFree) {
			t.Errorf("got %v, want ErrGPUsNotFree", err)
		}
	})
}
