package e2e

import (
	"fmt"
	"testing"

	"github.com/gangd/gangd/gangd/client"
)

// part is one subtest on a shared cluster. It must also pass alone, because a failed part is reproduced on a new cluster.
type part struct {
	name string
	// nodes is how many of the cluster's nodes are eligible while the part runs; 0 means all.
	nodes int
	run   func(t *testing.T, c *testCluster)
}

// runParts runs the parts in order. -run TestLanes/cancelled selects one.
func (c *testCluster) runParts(t *testing.T, parts ...part) {
	for _, p := range parts {
		t.Run(p.name, func(t *testing.T) {
			c := c.with(t)
			if p.nodes > 0 {
				c.limitNodes(p.nodes)
			}
			p.run(t, c)
		})
	}
}

// scaled returns a test's size: the smallest that shows its behavior, or the full size with -everything.
func scaled[T any](least, full T) T {
	if *everything {
		return full
	}
	return least
}

// sample returns the first n cases, or all of them with -everything. Other tests must cover the rest.
func sample[T any](n int, cases []T) []T { return scaled(cases[:n], cases) }

// limitNodes makes all but the first nodes ineligible until the test ends.
func (c *testCluster) limitNodes(nodes int) {
	c.t.Helper()
	all := len(c.nodes())
	excluded := make(map[string]bool)
	for i := nodes; i < all; i++ {
		name := fmt.Sprint("client-", i)
		excluded[name] = true
		id := c.nomadNode(name).ID
		c.run("nomad", "node", "eligibility", "-disable", id)
		c.t.Cleanup(func() { c.run("nomad", "node", "eligibility", "-enable", id) })
	}
	c.eventually(waitTimeout, fmt.Sprintf("gangs find %d nodes", nodes), func() string {
		// Counting ready nodes is not enough: a node that the previous part excluded may return after this part's have left.
		for _, n := range c.nodes() {
			if (n.State == client.NodeReady) == excluded[n.Name] {
				return fmt.Sprintf("%s is %s", n.Name, n.State)
			}
		}
		return ""
	})
}
