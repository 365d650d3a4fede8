package e2e

import (
	"fmt"
	"testing"

	"github.com/gangd/gangd/gangd/client"
)

// subtest is one subtest on a shared cluster. It must also pass alone, because a failure is reproduced by running
// only that subtest on a new cluster.
type subtest struct {
	name string
	// nodes is how many of the cluster's nodes are eligible while the subtest runs; 0 means all.
	nodes int
	run   func(t *testing.T, c *testCluster)
}

// runSubtests runs the subtests in order. A flag such as -run TestLanes/cancelled selects one.
func (c *testCluster) runSubtests(t *testing.T, subtests ...subtest) {
	for _, s := range subtests {
		t.Run(s.name, func(t *testing.T) {
			c := c.with(t)
			if s.nodes > 0 {
				c.limitNodes(s.nodes)
			}
			s.run(t, c)
		})
	}
}

// scaled returns the size for a test: by default least, the smallest that shows the behavior, and with -everything full.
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
	c.eventually(waitTimeout, fmt.Sprintf("only the first %d nodes are ready", nodes), func() string {
		// Counting ready nodes is not enough. The count can be right while a node that the previous subtest excluded
		// has not returned, and one that this subtest excludes has not yet become ineligible.
		for _, n := range c.nodes() {
			if (n.State == client.NodeReady) == excluded[n.Name] {
				return fmt.Sprintf("%s is %s", n.Name, n.State)
			}
		}
		return ""
	})
}
