package e2e

import (
	"fmt"
	"slices"
	"testing"
)

// The tests named TestCore* are the end-to-end tests of `make test`: one run of each feature, with no programs but Nomad,
// Consul, Terraform and Debian's packages. Further cases belong to the suites of `make test-full`.

// TestCoreGangs covers placement, the gang lifecycle, preemption, images and accounting.
func TestCoreGangs(t *testing.T) {
	waitInQueue(t)
	c := startGangsCluster(t)
	c.runSubtests(t, scenarioSubtests(0, slices.Concat(placementScenarios, lifecycleScenarios, inputScenarios)...)...)
	c.runSubtests(t, scenarioSubtests(2, preemptionScenarios...)...)
	c.runSubtests(t,
		subtest{name: "run in images", nodes: 1, run: testContainerImages},
		subtest{name: "detect faulty ranks", nodes: 2, run: testDetectsFaultyRanks},
		subtest{name: "are accounted", nodes: 1, run: testAccounting})
}

// TestCoreLanes covers warm lanes, access control, Nomad jobspecs, monitoring and the video API.
func TestCoreLanes(t *testing.T) {
	waitInQueue(t)
	c := startLanesCluster(t)
	c.runSubtests(t,
		subtest{name: "are warm", nodes: 1, run: testWarmLanes},
		subtest{name: "token access", run: testTokenAccess},
		subtest{name: "are preempted across tenants", nodes: 1, run: testPreemptionAcrossTenants},
		subtest{name: "are monitored", nodes: 1, run: monitoringTest(fmt.Sprint("127.0.0.1:", lanesPort+195))},
		subtest{name: "a cancelled jobspec keeps its output", run: testCancelledJobKeepsItsOutput},
		subtest{name: "no result is lost", run: testNoResultIsLost},
		subtest{name: "drains wait for uploads", run: testDrainsWaitForUploads},
		subtest{name: "a jobspec resumes its shards", run: testShardsResumeTheirOwnState},
		subtest{name: "exec", run: testExecInLanes},
		subtest{name: "logs show unfinished lines", run: testUnfinishedLinesInLogs},
		subtest{name: "secrets are masked", run: testSecretsAreMasked},
		subtest{name: "forward", run: testForwardsOwnPorts},
		subtest{name: "run", run: testRunCommands},
		subtest{name: "names select own gangs", run: testNamesSelectOwnGangs},
		subtest{name: "videos through the Node SDK", run: func(t *testing.T, c *testCluster) { c.testNodeSDK(t) }},
		subtest{name: "videos through the Python SDK", run: func(t *testing.T, c *testCluster) { c.testPythonSDK(t) }},
		subtest{name: "videos from the command line", run: testVideoCommand},
		subtest{name: "videos are deleted everywhere", run: func(t *testing.T, c *testCluster) { c.testDeletionRemovesPrompt(t) }},
		subtest{name: "videos survive broken versions", run: testBrokenVersions},
		subtest{name: "videos are validated on the nodes", nodes: 1, run: c.decoder.testValidatedOnNodes})
}

// TestCoreFailover covers identical resumes from checkpoints, and the loss of the leader.
func TestCoreFailover(t *testing.T) {
	waitInQueue(t)
	c, _ := startChaosCluster(t)
	c.runSubtests(t,
		subtest{name: "gangs save their state", nodes: 3, run: testCheckpoints},
		subtest{name: "leaders fail", nodes: 2, run: testLeaderFailures},
		subtest{name: "pipelines continue", run: testPipelineAcrossFailover},
		subtest{name: "followers reload", run: testReloadFollowers})
}
