package leader

import (
	"context"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/fleet/capacity"
)

func TestHeartbeatsStopped_EndsTermUnlessPoolsAreEmpty(t *testing.T) {
	withPool := func(c *LoopConfig) {
		c.Core.Capacity.Pools = []capacity.Pool{{Name: "a", NodeClass: "a", GPUs: 8, Max: 4, Price: 1, Boot: time.Hour}}
	}
	for empty, want := range map[bool]uint64{false: 1, true: 0} {
		withLoop(t, func(t *testing.T, _ context.Context, h *harness) {
			before := h.campaignCount()
			if empty {
				h.loop.Observe(msg.NodesListed{})
			}
			time.Sleep(time.Second)
			h.loop.HandleHeartbeatsStopped()
			time.Sleep(time.Minute)
			if got := h.campaignCount() - before; got != want {
				t.Errorf("empty %t: %d elections, want %d", empty, got, want)
			}
		}, withPool)
	}
}
