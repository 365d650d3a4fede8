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
	return startCluster(t, clusterOptions{basePort: 5000, clients: 4, vars: map[string]string{
		"client_config":  imageVolume(t, 1),
		"nodes_per_leaf": "2", "ready_timeout": readyTimeout.String(), "protected": protectedTime.String(),
	}})
}

// TestGangs has the slow cases that TestCoreGangs omits.
func TestGangs(t *testing.T) {
	waitInQueue(t)
	startGangsCluster(t).runSubtests(t,
		subtest{name: "idle timeout", nodes: 1, run: testIdleTimeout},
		subtest{name: "reserved nodes", nodes: 1, run: testReservedNodes},
		subtest{name: "caches yield", nodes: 1, run: testCacheYields},
		subtest{name: "disk pressure", nodes: 1, run: testDiskPressure})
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
	c := startCluster(t, clusterOptions{basePort: lanesPort, clients: 4, env: []string{"PATH=" + string(gate) + ":" + os.Getenv("PATH")}, vars: map[string]string{
		"nodes_per_leaf": "4", "ready_timeout": readyTimeout.String(), "protected": "500ms", "lane_idle": laneIdle.String(), "auth": "true", "videos": videosFile,
	}})
	return lanesCluster{c, moderation, gate}
}

// TestLanes runs warm lanes and videos under load, faults and reloads.
func TestLanes(t *testing.T) {
	waitInQueue(t)
	c := startLanesCluster(t)
	c.runSubtests(t,
		subtest{name: "cancelled gangs", nodes: 2, run: testCancellations},
		subtest{name: "videos that are slow to stop", nodes: 1, run: testSlowStops},
		subtest{name: "videos with NCCL errors", nodes: 2, run: testNCCLErrors},
		disturbanceSubtest("keepers are killed during a save", (*testCluster).testKeeperLoss),
		subtest{name: "reload under load", run: testReloadUnderLoad})
	if *everything {
		c.runSubtests(t,
			disturbanceSubtest("a rank exits after each step", (*testCluster).testRankDiesAfterEachStep),
			disturbanceSubtest("a node is drained after each step", (*testCluster).testMovesAfterEachStep),
			disturbanceSubtest("one gang survives every fault", (*testCluster).testRepeatedDisruptions))
	}
	moderation := c.moderation
	c.runSubtests(t,
		subtest{name: "video burst with faults", run: func(_ *testing.T, c *testCluster) { c.testVideoBurst(moderation) }},
		subtest{name: "video model change", run: func(_ *testing.T, c *testCluster) { c.testModelChange(moderation) }},
		subtest{name: "requests leak nothing", nodes: 1, run: testRequestsLeakNothing},
		subtest{name: "reload videos", run: testReloadVideos},
		subtest{name: "reload min_warm", run: testReloadMinWarm})
}

// TestBrowser uses the console, the video page and a forwarded TensorBoard in Chromium.
func TestBrowser(t *testing.T) {
	waitInQueue(t)
	startLanesCluster(t).runSubtests(t,
		subtest{name: "console", nodes: 2, run: testConsole},
		subtest{name: "TensorBoard", run: testTensorBoardThroughForward},
		subtest{name: "video page", run: func(t *testing.T, c *testCluster) { c.testVideoPage(t) }},
		subtest{name: "other origins", run: func(t *testing.T, c *testCluster) { c.testOtherOrigins(t) }})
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
	c := startCluster(t, clusterOptions{basePort: base, clients: 4, vars: map[string]string{"nodes_per_leaf": "2", "heartbeat_grace": "20s", "link_addresses": string(text)}})
	c.runSubtests(t, disturbanceSubtests()...)
	c.runSubtests(t, subtest{name: "partition between a node and gangd", nodes: 2, run: func(t *testing.T, c *testCluster) { testSurvivesPartition(t, c, proxies) }})
	c.runSubtests(t, subtest{name: "a hold ends with the uploads", run: testHoldEndsWithUploads}, subtest{name: "the guard keeps uploads", run: testGuardKeepsUploads})
}

// startChaosCluster starts three agents, three Nomad servers and four spot nodes. Nodes reach the agents through the
// returned proxies.
func startChaosCluster(t *testing.T) (*testCluster, []*linkProxy) {
	const base = 8400
	proxies, links := proxyAgentLinks(t, base)
	c := startCluster(t, clusterOptions{basePort: base, clients: chaosClients, agents: chaosAgents, vars: map[string]string{
		"servers": fmt.Sprint(*chaosServers), "agent_link_addresses": links, "nodes_per_leaf": "2", "spot": "true", "tenant_images": "true",
		"ready_timeout": readyTimeout.String(), "protected": "1s", "lane_idle": laneIdle.String(),
	}})
	return c, proxies
}

// TestChaos kills and restarts agents, Nomad servers and nodes while gangs keep arriving.
func TestChaos(t *testing.T) {
	waitInQueue(t)
	c, proxies := startChaosCluster(t)
	c.runSubtests(t,
		subtest{name: "image imports continue", run: testImportAcrossFailover},
		subtest{name: "usage adds up", run: testUsageAcrossFailover},
		subtest{name: "gangs survive faults", run: func(t *testing.T, c *testCluster) { testGangsSurviveChaos(t, c, proxies) }},
		subtest{name: "model switches", run: testInterruptedSwitches})
	if *everything {
		c.runSubtests(t, subtest{name: "rolling upgrade", run: testRollingUpgrade})
	}
}
