package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// TestGangs is about gangs whose lanes close when they end, on four nodes of 8 GPUs in
// two leaves.
func TestGangs(t *testing.T) {
	waitInQueue(t)
	c := start(t, options{base: 5000, clients: 4, vars: map[string]string{
		"client_config":  imageVolume(t, 1),
		"nodes_per_leaf": "2", "ready_timeout": readyTimeout.String(), "protected": protected.String(),
	}})
	c.tell(t, stories(0, slices.Concat(placementStories, lifecycleStories, inputStories)...)...)
	c.tell(t, stories(2, preemptionStories...)...)
	c.tell(t,
		part{"run in images", 1, containerImages},
		part{"are watched", 2, watched},
		part{"leave GPUs idle", 1, idleTimeout},
		part{"fill the disk", 1, diskPressure},
		part{"are accounted", 1, accounting})
}

// TestLanes is about lanes that outlive their gangs, on four nodes in one leaf, and about the videos
// that are made in them. Everybody needs a token there.
func TestLanes(t *testing.T) {
	waitInQueue(t)
	const base = 6200
	moderation := newClassifier(t, fmt.Sprint("127.0.0.1:", base+190))
	offer := filepath.Join(t.TempDir(), "videos.hcl")
	must(t, os.WriteFile(offer, []byte(videoConfig(moderation.address, "ddim-1", "ddim-1")), 0o644))
	gate := newDecoderGate(t)
	c := start(t, options{base: base, clients: 4, env: []string{"PATH=" + string(gate) + ":" + os.Getenv("PATH")}, vars: map[string]string{
		"nodes_per_leaf": "4", "ready_timeout": readyTimeout.String(), "protected": "500ms", "lane_idle": laneIdle.String(), "auth": "true", "videos": offer,
	}})
	c.tell(t,
		part{"are warm", 1, warmLanes},
		part{"of gangs of tenants", 0, tokens},
		part{"are preempted across tenants", 1, preemptionAcrossTenants},
		part{"are monitored", 1, monitoring(fmt.Sprint("127.0.0.1:", base+195))},
		part{"of gangs that are cancelled", 2, cancelled},
		disturbed("keepers are killed during a save", (*testCluster).losesKeepers),
		part{"in the console", 2, console},
		part{"reload under load", 0, reloadUnderLoad})
	if *everything {
		c.tell(t,
			disturbed("a rank exits after each step", (*testCluster).diesAfterEachStep),
			disturbed("a node is drained after each step", (*testCluster).movesAfterEachStep),
			disturbed("one gang meets every fault", (*testCluster).eventfulLife))
	}
	c.tell(t, videoParts(moderation)...)
	c.tell(t,
		part{"requests leak nothing", 1, requestsLeakNothing},
		part{"reload videos", 0, reloadVideos},
		part{"reload min_warm", 0, reloadMinWarm},
		part{"videos are validated on the nodes", 1, gate.validatedOnNodes})
}

// TestDisturbances is about what is around gangs, and comes and goes. Between two
// heartbeats Nomad gives an agent the grace alone.
func TestDisturbances(t *testing.T) {
	waitInQueue(t)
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
	c.tell(t, disturbances()...)
	c.tell(t, part{"between nodes and gangd", 2, func(t *testing.T, c *testCluster) { partitions(t, c, wires) }})
	c.tell(t, part{"a hold ends with the uploads", 0, holdEndsWithUploads}, part{"the guard keeps uploads", 0, guardKeepsUploads})
}

// TestChaos is about three agents, three Nomad servers and four nodes that may be taken
// away, all of which die and come back while gangs come without end.
func TestChaos(t *testing.T) {
	waitInQueue(t)
	const base = 8400
	wires, links := proxyAgentLinks(t, base)
	c := start(t, options{base: base, clients: chaosClients, agents: chaosAgents, vars: map[string]string{
		"servers": fmt.Sprint(*chaosServers), "agent_link_addresses": links, "nodes_per_leaf": "2", "spot": "true", "tenant_images": "true",
		"ready_timeout": readyTimeout.String(), "protected": "1s", "lane_idle": laneIdle.String(),
	}})
	parts := []part{{"gangs save their state", 3, checkpoints}, {"leaders fail", 2, takeOver}, {"gangs outlive it", 0, func(t *testing.T, c *testCluster) { outlives(t, c, wires) }}}
	parts = append(parts, part{"followers reload", 0, reloadFollowers}, part{"model switches", 0, interruptedSwitches})
	parts = slices.Insert(parts, 2, part{"pipelines continue", 0, pipelineAcrossFailover}, part{"image imports continue", 0, importAcrossFailover})
	if *everything {
		parts = append(parts, part{"all is upgraded", 0, upgraded})
	}
	c.tell(t, parts...)
}
