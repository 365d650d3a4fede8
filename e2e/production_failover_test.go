package e2e

import (
	"flag"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"
)

var (
	hostFailures    = flag.Int("production.failovers", 1, "how often the leader and its Consul client agent are killed together")
	failoverLimit   = flag.Duration("production.failover-limit", 0, "fail if a failover takes longer; 0 only reports the time")
	productionChaos = flag.Duration("production.chaos", 0, "how long TestProduction injects its own and TestChaos's faults under load; 0 injects only its own, once each")
)

// testLeaderHostFails kills the leader with its Consul client agent, so that nothing on its host can report the failure.
func testLeaderHostFails(t *testing.T, cluster *testCluster) {
	const queued = 50
	t.Cleanup(cluster.cancelAll)
	c := failoverCluster{testCluster: cluster}
	c.running = c.awaitProgress(c.submit(gangFile("running", shape(8, 8, `estimate = "10h"`, "checkpoint {}"), smallParams+"steps = 1000\nstep_ms = 1000\n")))
	c.ranks = cluster.ranks(c.running)
	c.fillQueue(queued)
	killHost := func(agent string) (restart func()) {
		restart = func() {
			c.controlAgent("start", "consul-"+agent)
			c.controlAgent("start", agent)
		}
		t.Cleanup(restart)
		c.signal("consul-"+agent, syscall.SIGKILL)
		c.signal(agent, syscall.SIGKILL)
		return restart
	}
	var took []time.Duration
	for range max(1, *hostFailures) {
		took = append(took, c.timeFailover(t, killHost).Round(time.Millisecond))
	}
	t.Logf("from the kill to the next decision: %v", took)
	if *failoverLimit > 0 && slices.Max(took) > *failoverLimit {
		t.Errorf("the slowest failover took %s, over %s", slices.Max(took), *failoverLimit)
	}
	if *everything {
		c.testFailoverWithoutQuorum(t)
	}
	c.requireNothingLost(queued)
	c.cancelEverything()
}

// testFailoverWithoutQuorum kills the leader while Consul has no quorum, so that its Consul client agent cannot
// report the failure.
func (c *failoverCluster) testFailoverWithoutQuorum(t *testing.T) {
	var quorum time.Time
	c.timeFailover(t, func(agent string) func() {
		c.controlAgent("kill", "consul-server-0")
		c.controlAgent("kill", "consul-server-1")
		c.controlAgent("kill", agent)
		time.Sleep(20 * time.Second) // longer than Consul retries an RPC
		c.controlAgent("start", "consul-server-0")
		quorum = time.Now()
		return func() {
			t.Logf("from the return of the quorum to the next decision: %s", time.Since(quorum).Round(time.Millisecond))
			c.controlAgent("start", "consul-server-1")
			c.controlAgent("start", agent)
		}
	})
}

// testProductionChaos runs TestChaos's load, with the faults that only the production profile allows.
func testProductionChaos(t *testing.T, c *testCluster, proxies []*linkProxy) {
	s3Outage := chaosFault{"S3 was killed", func(ch *chaos) func() {
		ch.stopS3()
		time.Sleep(time.Duration(ch.random.Int64N(int64(min(max(ch.duration/6, 3*time.Second), 2*time.Minute)))))
		return func() { ch.controlAgent("start", "s3") } // writes keep failing for some seconds
	}}
	ch := newChaos(c, proxies)
	ch.duration = *productionChaos
	ch.servers = 1
	ch.faults = nil
	if ch.duration > 0 {
		ch.faults = slices.Clone(chaosFaults)
	}
	ch.faults = append(ch.faults, s3Outage,
		chaosFault{"a Consul server was killed", killFault("consul-server", 3)},
		chaosFault{"a Consul server was paused", freezeFault("consul-server", 3)},
		chaosFault{"the Consul client agent of a gangd agent was killed", killFault("consul-gangd", chaosAgents)},
		chaosFault{"the host of a gangd agent died", func(ch *chaos) func() {
			name := fmt.Sprint("gangd-", ch.random.IntN(chaosAgents))
			ch.controlAgent("kill", "consul-"+name)
			ch.controlAgent("kill", name)
			return func() {
				ch.controlAgent("start", "consul-"+name)
				ch.controlAgent("start", name)
			}
		}})
	ch.runAndVerify()
}
