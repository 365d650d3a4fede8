package capacity

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

func datacenterRules() scheduler.Config {
	return scheduler.Config{Levels: []string{gang.LevelDatacenter, "leaf"}, Require: gang.LevelDatacenter, Tiers: []scheduler.Tier{{Name: "plain"}}}
}

// inDatacenter returns the pool in a datacenter, with the given maximum number of nodes.
func inDatacenter(datacenter string, p Pool, nodes int) Pool {
	p.Datacenter = datacenter
	p.Max = nodes
	return p
}

func TestPlanner_OrdersAGangWithinOneDatacenter(t *testing.T) {
	for name, c := range map[string]struct {
		spot, onDemand, require string
		// spotNode is the datacenter of a ready spot node, if there is one.
		spotNode string
		want     []int
	}{
		"unknown datacenters may be the same": {want: []int{1, 2}},
		"one datacenter":                      {spot: "a", onDemand: "a", want: []int{1, 2}},
		"one datacenter, from a node":         {spotNode: "a", want: []int{1, 2}},
		"two datacenters":                     {spot: "a", onDemand: "b", want: []int{0, 0}},
		"two datacenters, from a node":        {spotNode: "a", onDemand: "b", want: []int{1, 0}},
		"two datacenters, overridden":         {spot: "a", onDemand: "b", require: gang.RequireNone, want: []int{1, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHarness(t, inDatacenter(c.spot, spot(), 1), inDatacenter(c.onDemand, onDemand(), 2))
			h.engine = scheduler.New(datacenterRules())
			if c.spotNode != "" {
				h.join(inDatacenter(c.spotNode, spot(), 1), 1)
			}
			h.submit(1, 24, time.Hour, func(s *gang.Spec) { s.Topology.Require = c.require })
			h.requireWanted(c.want...)
		})
	}
}

func TestCeiling_CountsPoolsByDatacenter(t *testing.T) {
	for other, fits := range map[string]bool{"a": true, "b": false, "": true} {
		c, err := NewCeiling(datacenterRules(), []Pool{inDatacenter("a", spot(), 1), inDatacenter(other, onDemand(), 1)})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Check(gang.Spec{Tier: "plain", GPUs: 16, Checkpoint: &gang.Checkpoint{}}); (err == nil) != fits {
			t.Errorf("with pools in datacenters a and %q, Check returned the unexpected result %v", other, err)
		}
	}
}
