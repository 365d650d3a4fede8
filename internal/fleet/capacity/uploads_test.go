package capacity

import (
	"testing"
	"time"
)

// With any count below the pool's size, the autoscaler could remove the node that uploads.
func TestUpload_KeepsThePoolAtItsSize(t *testing.T) {
	for name, maximum := range map[string]int{"another node is released": 100, "the maximum is lowered": 1} {
		t.Run(name, func(t *testing.T) {
			r := withReleasedNode(t)
			r.configure(func(c *Config) { c.Pools[0].Max = maximum })
			r.in.Nodes[0].Uploading = true
			for range time.Hour / tick {
				r.wants(2)
			}
			r.expect(r.plan.Pools[0].Stuck == nil, "no stuck node")
			r.failOver()
			r.wants(2)
			r.in.Nodes[0].Uploading = false
			r.wants(1)
		})
	}
}

func TestUpload_DoesNotReplaceANodeThatIsBeingRemoved(t *testing.T) {
	r := withReleasedNode(t)
	r.in.Nodes[0].Uploading = true
	r.in.Nodes[1].Phase = NotReady
	r.in.Nodes[1].Ineligible = true
	r.wants(1)
	r.remove(r.in.Nodes[1].ID)
	r.wants(1)
}

// The provider's count includes machines that are booting.
func TestUpload_KeepsOrdersAboveALoweredMaximum(t *testing.T) {
	p := onDemand()
	p.Min = 3
	r := newHarness(t, p)
	r.join(p, 1)
	r.wants(3)
	r.in.Nodes[0].Uploading = true
	r.configure(func(c *Config) {
		c.Pools[0].Min = 0
		c.Pools[0].Max = 1
	})
	r.wants(3)
}

// withReleasedNode returns a pool of two nodes, of which the second awaits its removal.
func withReleasedNode(t *testing.T) *harness {
	p := onDemand()
	p.Min = 1
	r := newHarness(t, p)
	r.join(p, 2)
	r.advance(r.cfg.ScaleDownAfter + time.Minute)
	r.wants(1)
	r.expect(r.plan.Drains[0].Node == r.in.Nodes[1].ID, "the second node released")
	return r
}

func TestUpload_BusyNodeDelaysScaleInForALimitedTime(t *testing.T) {
	r := withReleasedNode(t)
	r.in.Nodes[0].Uploading = true
	r.in.Nodes[0].Occupied = true
	r.wants(2)
	r.advance(occupiedUploadWait)
	r.wants(1)
	r.in.Nodes[0].Occupied = false
	r.wants(2)
}
