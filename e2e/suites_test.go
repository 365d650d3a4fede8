package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// A cluster takes a while to start, and much memory: what wants the same of one is told
// on the same, part after part.

// busyNodeTimeout is for the largest clusters. Their nodes share a machine with another cluster,
// whose ranks can delay a heartbeat beyond the default. TestDisturbances tests the default.
const busyNodeTimeout = "3s"

// part is one test of a cluster.
type part struct {
	name string
	// nodes are how many of the cluster's gangs may have meanwhile; 0: all.
	nodes int
	run   func(t *testing.T, c *testCluster)
}

// tell runs the parts; -run 'TestLanes/cancelled' picks one.
func (c *testCluster) tell(t *testing.T, parts ...part) {
	for _, p := range parts {
		t.Run(p.name, func(t *testing.T) {
			c := c.with(t)
			if p.nodes > 0 {
				c.only(p.nodes)
			}
			p.run(t, c)
		})
	}
}

// only has gangs find no more than the first nodes, until the test ends.
func (c *testCluster) only(nodes int) {
	c.t.Helper()
	all := len(c.nodes())
	for i := nodes; i < all; i++ {
		id := c.nomadNode(fmt.Sprint("client-", i)).ID
		c.run("nomad", "node", "eligibility", "-disable", id)
		c.t.Cleanup(func() { c.run("nomad", "node", "eligibility", "-enable", id) })
	}
	c.eventually(patience, fmt.Sprintf("gangs find %d nodes", nodes), func() string {
		ready := 0
		for _, n := range c.nodes() {
			if n.State == cluster.NodeReady {
				ready++
			}
		}
		if ready != nodes {
			return fmt.Sprintf("%d are ready", ready)
		}
		return ""
	})
}

// TestGangs is about gangs whose lanes close when they end, on four nodes of 8 GPUs in
// two leaves.
func TestGangs(t *testing.T) {
	t.Parallel()
	c := start(t, options{base: 5000, clients: 4, path: apptainerDir(t), vars: map[string]string{
		"client_config":  imageVolume(t),
		"nodes_per_leaf": "2", "ready_timeout": readyTimeout.String(), "protected": protected.String(),
	}})
	c.tell(t,
		part{"live", 0, stories(slices.Concat(placementStories, lifecycleStories, inputStories))},
		part{"make room", 2, stories(preemptionStories)},
		part{"run in images", 1, containerImages},
		part{"are watched", 2, watched},
		part{"are accounted", 1, accounting})
}

// TestLanes is about lanes that outlive their gangs, on four nodes in one leaf, and about the videos
// that are made in them. Everybody needs a token there.
func TestLanes(t *testing.T) {
	t.Parallel()
	const base = 6200
	moderation := newClassifier(t, fmt.Sprint("127.0.0.1:", base+190))
	offer := filepath.Join(t.TempDir(), "videos.hcl")
	must(t, os.WriteFile(offer, []byte(videoConfig(moderation.address, "ddim-1", "ddim-1")), 0o644))
	c := start(t, options{base: base, clients: 4, vars: map[string]string{
		"nodes_per_leaf": "4", "ready_timeout": readyTimeout.String(), "protected": "500ms", "lane_idle": laneIdle.String(), "auth": "true", "videos": offer,
		"node_timeout": busyNodeTimeout,
	}})
	c.tell(t,
		part{"are warm", 1, warmLanes},
		part{"of gangs of tenants", 0, tokens},
		part{"are preempted across tenants", 1, preemptionAcrossTenants},
		part{"are monitored", 1, monitoring(fmt.Sprint("127.0.0.1:", base+195))},
		part{"of gangs that are cancelled", 2, cancelled},
		part{"of gangs that are disturbed", 0, lives},
		part{"in the console", 2, console},
		part{"of videos", 0, videos(moderation)},
		part{"reload under load", 0, reloadUnderLoad},
		part{"reload videos", 0, reloadVideos},
		part{"reload min_warm", 0, reloadMinWarm})
}

// TestDisturbances is about what is around gangs, and comes and goes. Between two
// heartbeats Nomad gives an agent the grace alone.
func TestDisturbances(t *testing.T) {
	t.Parallel()
	const base = 5200
	wires := make(map[string]*wire)
	addresses := make(map[string]string)
	for i := range 2 {
		name := fmt.Sprint("client-", i)
		wires[name] = layWire(t, fmt.Sprint("127.0.0.1:", base+151))
		addresses[name] = wires[name].listener.Addr().String()
	}
	text, err := json.Marshal(addresses)
	must(t, err)
	c := start(t, options{base: base, clients: 4, vars: map[string]string{"nodes_per_leaf": "2", "heartbeat_grace": "20s", "link_addresses": string(text)}})
	c.tell(t, part{"around gangs", 0, disturbances}, part{"between nodes and gangd", 2, func(t *testing.T, c *testCluster) { partitions(t, c, wires) }})
}

// TestChaos is about three agents, three Nomad servers and four nodes that may be taken
// away, all of which die and come back while gangs come without end.
func TestChaos(t *testing.T) {
	t.Parallel()
	const base = 8400
	wires, links := proxyAgentLinks(t, base)
	c := start(t, options{base: base, clients: chaosClients, agents: chaosAgents, vars: map[string]string{
		"servers": fmt.Sprint(*chaosServers), "agent_link_addresses": links, "nodes_per_leaf": "2", "spot": "true",
		"ready_timeout": readyTimeout.String(), "protected": "1s", "lane_idle": laneIdle.String(), "node_timeout": busyNodeTimeout,
	}})
	parts := []part{{"gangs save their state", 3, checkpoints}, {"leaders fail", 2, takeOver}, {"gangs outlive it", 0, func(t *testing.T, c *testCluster) { outlives(t, c, wires) }}}
	parts = append(parts, part{"followers reload", 0, reloadFollowers})
	parts = slices.Insert(parts, 2, part{"pipelines continue", 0, pipelineAcrossFailover})
	if *everything {
		parts = append(parts, part{"all is upgraded", 0, upgraded})
	}
	c.tell(t, parts...)
}
