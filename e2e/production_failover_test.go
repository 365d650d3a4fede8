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

// leaderHostFails kills the leader with its Consul client agent, so that nothing
// on its host can report the failure.
func leaderHostFails(t *testing.T, cluster *testCluster) {
	const queued = 50
	t.Cleanup(cluster.cancelAll)
	c := failoverCluster{testCluster: cluster}
	c.running = c.awaitProgress(c.submit(gangFile("running", shape(8, 8, `estimate = "10h"`, "checkpoint {}"), small+"steps = 1000\nstep_ms = 1000\n")))
	c.ranks = cluster.ranks(c.running)
	c.fillQueue(queued)
	killHost := func(agent string) (restart func()) {
		restart = func() {
			c.agent("start", "consul-"+agent)
			c.agent("start", agent)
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
		c.failsWithoutQuorum(t)
	}
	c.requireNothingLost(queued)
	c.cancelEverything()
}

// failsWithoutQuorum kills the leader while Consul has no quorum, so that its Consul client agent cannot report the failure.
func (c *failoverCluster) failsWithoutQuorum(t *testing.T) {
	var quorum time.Time
	c.timeFailover(t, func(agent string) func() {
		c.agent("kill", "consul-server-0")
		c.agent("kill", "consul-server-1")
		c.agent("kill", agent)
		time.Sleep(20 * time.Second) // longer than Consul retries an RPC
		c.agent("start", "consul-server-0")
		quorum = time.Now()
		return func() {
			t.Logf("from the return of the quorum to the next decision: %s", time.Since(quorum).Round(time.Millisecond))
			c.agent("start", "consul-server-1")
			c.agent("start", agent)
		}
	})
}

// survivesChaos runs TestChaos's load, with the faults that only this profile allows.
func survivesChaos(t *testing.T, c *testCluster, proxies []*linkProxy) {
	s3Outage := chaosFault{"S3 was killed", func(x *chaos) func() {
		x.stopS3()
		time.Sleep(time.Duration(x.random.Int64N(int64(min(max(x.duration/6, 3*time.Second), 2*time.Minute)))))
		return func() { x.agent("start", "s3") } // writes keep failing for some seconds
	}}
	x := newChaos(c, proxies)
	x.duration = *productionChaos
	x.servers = 1
	x.faults = nil
	if x.duration > 0 {
		x.faults = slices.Clone(chaosFaults)
	}
	x.faults = append(x.faults, s3Outage,
		chaosFault{"a Consul server was killed", kills("consul-server", 3)},
		chaosFault{"a Consul server was paused", freezes("consul-server", 3)},
		chaosFault{"the Consul client agent of a gangd agent was killed", kills("consul-gangd", chaosAgents)},
		chaosFault{"the host of a gangd agent died", func(x *chaos) func() {
			name := fmt.Sprint("gangd-", x.random.IntN(chaosAgents))
			x.agent("kill", "consul-"+name)
			x.agent("kill", name)
			return func() {
				x.agent("start", "consul-"+name)
				x.agent("start", name)
			}
		}})
	x.runAndVerify()
}
