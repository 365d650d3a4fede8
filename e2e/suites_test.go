package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// startGangsCluster starts four nodes of 8 GPUs in two leaves. Lanes close when their gangs end.
func startGangsCluster(t *testing.T) *testCluster {
	return start(t, options{base: 5000, clients: 4, vars: map[string]string{
		"client_config":  imageVolume(t, 1),
		"nodes_per_leaf": "2", "ready_timeout": readyTimeout.String(), "protected": protected.String(),
	}})
}

// TestGangs has the slow cases that TestCoreGangs omits.
func TestGangs(t *testing.T) {
	waitInQueue(t)
	startGangsCluster(t).runParts(t,
		part{"leave GPUs idle", 1, idleTimeout},
		part{"fill the disk", 1, diskPressure})
}

const lanesPort = 6200

// lanesCluster has four nodes in one leaf, warm lanes, authentication and the video service.
type lanesCluster struct {
	*testCluster
	moderation *classifier
	decoder    decoderGate
}

func startLanesCluster(t *testing.T) lanesCluster {
	moderation := newClassifier(t, fmt.Sprint("127.0.0.1:", lanesPort+190))
	videosFile := filepath.Join(t.TempDir(), "videos.hcl")
	must(t, os.WriteFile(videosFile, []byte(videoConfig(moderation.address, "ddim-1", "ddim-1")), 0o644))
	gate := newDecoderGate(t)
	c := start(t, options{base: lanesPort, clients: 4, env: []string{"PATH=" + string(gate) + ":" + os.Getenv("PATH")}, vars: map[string]string{
		"nodes_per_leaf": "4", "ready_timeout": readyTimeout.String(), "protected": "500ms", "lane_idle": laneIdle.String(), "auth": "true", "videos": videosFile,
	}})
	return lanesCluster{c, moderation, gate}
}

// TestLanes runs warm lanes and videos under load, faults and reloads.
func TestLanes(t *testing.T) {
	waitInQueue(t)
	c := startLanesCluster(t)
	c.runParts(t,
		part{"of gangs that are cancelled", 2, cancellations},
		part{"of videos that are slow to stop", 1, slowStops},
		part{"of videos with NCCL errors", 2, ncclErrors},
		disturbancePart("keepers are killed during a save", (*testCluster).losesKeepers),
		part{"reload under load", 0, reloadUnderLoad})
	if *everything {
		c.runParts(t,
			disturbancePart("a rank exits after each step", (*testCluster).diesAfterEachStep),
			disturbancePart("a node is drained after each step", (*testCluster).movesAfterEachStep),
			disturbancePart("one gang meets every fault", (*testCluster).survivesDisruptions))
	}
	moderation := c.moderation
	c.runParts(t,
		part{"in a burst with faults", 0, func(_ *testing.T, c *testCluster) { c.survivesBurst(moderation) }},
		part{"over a change of models", 0, func(_ *testing.T, c *testCluster) { c.changesModels(moderation) }},
		part{"requests leak nothing", 1, requestsLeakNothing},
		part{"reload videos", 0, reloadVideos},
		part{"reload min_warm", 0, reloadMinWarm})
}

// TestBrowser uses the console, the video page and a forwarded TensorBoard in Chromium.
func TestBrowser(t *testing.T) {
	waitInQueue(t)
	startLanesCluster(t).runParts(t,
		part{"console", 2, console},
		part{"TensorBoard", 0, tensorBoardThroughForward},
		part{"video page", 0, func(t *testing.T, c *testCluster) { c.tourVideoPage(t) }},
		part{"other origins", 0, func(t *testing.T, c *testCluster) { c.fromOtherOrigins(t) }})
}

// TestDisturbances disrupts the agents, nodes and links around running gangs. Its heartbeat_grace is long, because a
// restarting Nomad client may have no more time than that before Nomad marks it down.
func TestDisturbances(t *testing.T) {
	waitInQueue(t)
	const base = 5200
	proxies := make(map[string]*linkProxy)
	addresses := make(map[string]string)
	for i := range 2 {
		name := fmt.Sprint("client-", i)
		proxies[name] = startLinkProxy(t, fmt.Sprint("127.0.0.1:", base+151))
		addresses[name] = proxies[name].listener.Addr().String()
	}
	text, err := json.Marshal(addresses)
	must(t, err)
	c := start(t, options{base: base, clients: 4, vars: map[string]string{"nodes_per_leaf": "2", "heartbeat_grace": "20s", "link_addresses": string(text)}})
	c.runParts(t, disturbances()...)
	c.runParts(t, part{"between nodes and gangd", 2, func(t *testing.T, c *testCluster) { survivesPartition(t, c, proxies) }})
	c.runParts(t, part{"a hold ends with the uploads", 0, holdEndsWithUploads}, part{"the guard keeps uploads", 0, guardKeepsUploads})
}

// startChaosCluster starts three agents, three Nomad servers and four spot nodes. Nodes reach the agents through the
// returned proxies.
func startChaosCluster(t *testing.T) (*testCluster, []*linkProxy) {
	const base = 8400
	proxies, links := proxyAgentLinks(t, base)
	c := start(t, options{base: base, clients: chaosClients, agents: chaosAgents, vars: map[string]string{
		"servers": fmt.Sprint(*chaosServers), "agent_link_addresses": links, "nodes_per_leaf": "2", "spot": "true", "tenant_images": "true",
		"ready_timeout": readyTimeout.String(), "protected": "1s", "lane_idle": laneIdle.String(),
	}})
	return c, proxies
}

// TestChaos kills and restarts agents, Nomad servers and nodes while gangs keep arriving.
func TestChaos(t *testing.T) {
	waitInQueue(t)
	c, proxies := startChaosCluster(t)
	c.runParts(t,
		part{"image imports continue", 0, importAcrossFailover},
		part{"gangs outlive it", 0, func(t *testing.T, c *testCluster) { gangsSurviveChaos(t, c, proxies) }},
		part{"model switches", 0, interruptedSwitches})
	if *everything {
		c.runParts(t, part{"all is upgraded", 0, rollingUpgrade})
	}
}
