package capacity

import (
	"testing"
	"time"
)

// With any count below the pool's size, the autoscaler could remove the node that is uploading.
func TestUpload_KeepsThePoolAtItsSize(t *testing.T) {
	for name, maximum := range map[string]int{"another node is released": 100, "the maximum is lowered": 1} {
		t.Run(name, func(t *testing.T) {
			h := withReleasedNode(t)
			h.configure(func(c *Config) { c.Pools[0].Max = maximum })
			h.input.Nodes[0].Uploading = true
			for range time.Hour / tick {
				h.requireWanted(2)
			}
			h.require(h.plan.Pools[0].Stuck == nil, "no stuck node")
			h.failOver()
			h.requireWanted(2)
			h.input.Nodes[0].Uploading = false
			h.requireWanted(1)
		})
	}
}

func TestUpload_DoesNotReplaceANodeThatIsBeingRemoved(t *testing.T) {
	h := withReleasedNode(t)
	h.input.Nodes[0].Uploading = true
	h.input.Nodes[1].Phase = NotReady
	h.input.Nodes[1].Ineligible = true
	h.requireWanted(1)
	h.remove(h.input.Nodes[1].ID)
	h.requireWanted(1)
}

// The provider's count includes machines that are booting.
func TestUpload_KeepsOrdersAboveALoweredMaximum(t *testing.T) {
	p := onDemand()
	p.Min = 3
	h := newHarness(t, p)
	h.join(p, 1)
	h.requireWanted(3)
	h.input.Nodes[0].Uploading = true
	h.configure(func(c *Config) {
		c.Pools[0].Min = 0
		c.Pools[0].Max = 1
	})
	h.requireWanted(3)
}

// withReleasedNode returns a pool of two nodes, of which the second awaits its removal.
func withReleasedNode(t *testing.T) *harness {
	p := onDemand()
	p.Min = 1
	h := newHarness(t, p)
	h.join(p, 2)
	h.advance(h.cfg.ScaleDownAfter + time.Minute)
	h.requireWanted(1)
	h.require(h.plan.Drains[0].Node == h.input.Nodes[1].ID, "the second node released")
	return h
}

func TestUpload_BusyNodeDelaysScaleInForALimitedTime(t *testing.T) {
	h := withReleasedNode(t)
	h.input.Nodes[0].Uploading = true
	h.input.Nodes[0].Occupied = true
	h.requireWanted(2)
	h.advance(occupiedUploadWait)
	h.requireWanted(1)
	h.input.Nodes[0].Occupied = false
	h.requireWanted(2)
}
