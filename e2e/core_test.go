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
	c.runParts(t, scenarioParts(0, slices.Concat(placementScenarios, lifecycleScenarios, inputScenarios)...)...)
	c.runParts(t, scenarioParts(2, preemptionScenarios...)...)
	c.runParts(t,
		part{"run in images", 1, containerImages},
		part{"detect faulty ranks", 2, detectsFaultyRanks},
		part{"are accounted", 1, accounting})
}

// TestCoreLanes covers warm lanes, access control, Nomad jobspecs, monitoring and the video API.
func TestCoreLanes(t *testing.T) {
	waitInQueue(t)
	c := startLanesCluster(t)
	c.runParts(t,
		part{"are warm", 1, warmLanes},
		part{"token access", 0, tokenAccess},
		part{"are preempted across tenants", 1, preemptionAcrossTenants},
		part{"are monitored", 1, monitoring(fmt.Sprint("127.0.0.1:", lanesPort+195))},
		part{"a cancelled jobspec keeps its output", 0, cancelledJobKeepsItsOutput},
		part{"no result is lost", 0, noResultIsLost},
		part{"drains wait for uploads", 0, drainsWaitForUploads},
		part{"a jobspec resumes its shards", 0, shardsResumeTheirOwnState},
		part{"exec", 0, execInLanes},
		part{"logs show unfinished lines", 0, unfinishedLinesInLogs},
		part{"secrets are masked", 0, secretsAreMasked},
		part{"forward", 0, forwardsOwnPorts},
		part{"run", 0, runCommands},
		part{"names select own gangs", 0, namesSelectOwnGangs},
		part{"videos through the Node SDK", 0, func(t *testing.T, c *testCluster) { c.nodeSDK(t) }},
		part{"videos through the Python SDK", 0, func(t *testing.T, c *testCluster) { c.pythonSDK(t) }},
		part{"videos are deleted everywhere", 0, func(t *testing.T, c *testCluster) { c.deletionRemovesThePrompt(t) }},
		part{"videos are validated on the nodes", 1, c.decoder.validatedOnNodes})
}

// TestCoreFailover covers identical resumes from checkpoints, and the loss of the leader.
func TestCoreFailover(t *testing.T) {
	waitInQueue(t)
	c, _ := startChaosCluster(t)
	c.runParts(t,
		part{"gangs save their state", 3, checkpoints},
		part{"leaders fail", 2, leadersFail},
		part{"pipelines continue", 0, pipelineAcrossFailover},
		part{"followers reload", 0, reloadFollowers})
}
