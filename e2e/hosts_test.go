package e2e

import (
	"flag"
	"testing"
	"time"
)

var (
	hostFault  = flag.Duration("hosts.fault", 20*time.Second, "how long each network fault and agent outage of TestHosts lasts; keep it below lost_after")
	hostOutage = flag.Duration("hosts.outage", 0, "add TestHosts/long_outage, which stops all agents for this long")
)

// TestHosts breaks the network and the control plane of a cluster with default settings, whose hosts have their own
// namespaces. Each subtest begins and ends with a healthy cluster without gangs.
func TestHosts(t *testing.T) {
	waitInQueue(t)
	c := startHosts(t)
	run := func(name string, test func(hostCluster)) {
		t.Run(name, func(t *testing.T) {
			c := c.with(t)
			t.Cleanup(func() {
				c.restore()
				c.cancelGangs()
			})
			test(c)
		})
	}
	run("nodes cut off", hostCluster.testNodesCutOff)
	run("agents stopped", hostCluster.testAgentsStopped)
	run("leader cut from Consul", hostCluster.testLeaderCutFromConsul)
	run("mistyped prefix", hostCluster.testMistypedPrefix)
	run("empty Consul", hostCluster.testEmptyConsul)
	run("lost nodes", hostCluster.testLostNodes)
	run("broken node", hostCluster.testBrokenNode)
	run("unmounted store", hostCluster.testUnmountedStore)
	c.requireNoLeftovers()
	if *hostOutage > 0 {
		run("long outage", hostCluster.testLongOutage)
	}
}
