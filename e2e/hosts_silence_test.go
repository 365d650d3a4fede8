package e2e

import (
	"fmt"
	"strings"
	"syscall"
	"time"

	nomadapi "github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/gangd/client"
)

// startFaultTimer returns a function that sleeps until -hosts.fault has passed since this call.
func startFaultTimer() (wait func()) {
	end := time.Now().Add(*hostFault)
	return func() { time.Sleep(time.Until(end)) }
}

// testNodesCutOff injects a different fault into each of three nodes.
func (c hostCluster) testNodesCutOff() {
	withoutAgents := c.workers[0]
	withoutNomad := c.workers[2]
	stopped := c.workers[3]
	survivors := c.startSurvivors()
	idleGang := hostGang("short", c.templateOn("idle", []*host{stopped}, []string{}), "gpus = 1", 2, 0)
	cold := c.await(c.submit(idleGang), "success", hasSucceeded)
	newGang := hostGang("new", c.ddimOn(withoutAgents), "gpus = 1", 2, 0)
	c.awaitReportedAllocations()

	withoutAgents.cut(c.t, c.agents)
	withoutNomad.cut(c.t, []*host{c.server}, tcpPort(nomadRPCPort)...)
	stopped.stop(c.t, "nomad", syscall.SIGTERM)
	wait := startFaultTimer()
	c.awaitNodeState(withoutAgents, client.NodeSilent)
	waiting := c.submit(newGang)
	wait()
	if s, n := c.status(waiting), c.node(withoutAgents.name); s.Attempt != 0 || n.State != client.NodeSilent {
		c.t.Errorf("%s is %s, and should be silent and get no work: %s", n.Name, n.State, describeGang(s))
	}
	withoutAgents.heal(c.t)
	// Nomad takes up to 30 s to give up on a client, and only then would end its allocations.
	for _, h := range []*host{withoutNomad, stopped} {
		c.poll(waitTimeout, "Nomad marks "+h.name+" disconnected", func() string {
			status := c.nomadNode(h.name).Status
			if status == nomadapi.NodeStatusDown {
				c.t.Errorf("%s is down, so Nomad has given up its lanes", h.name)
			}
			return missingUnless(status != nomadapi.NodeStatusReady, "the node is still ready")
		})
	}

	c.restore()
	c.await(waiting, "success", hasSucceeded)
	if warm := c.await(c.submit(idleGang), "success", hasSucceeded); warm.Members[0].Lane != cold.Members[0].Lane {
		c.t.Errorf("the idle lane %s did not survive its Nomad client's restart: the next gang ran in %s", cold.Members[0].Lane, warm.Members[0].Lane)
	}
	c.requireUnharmed(survivors)
	c.requireDoctorPurgesLeftover(survivors, withoutNomad)
}

// awaitReportedAllocations waits until Nomad's servers know that all allocations have started. A short gang can
// end before that, and Nomad gives up a disconnected client's pending allocations immediately.
func (c hostCluster) awaitReportedAllocations() {
	c.t.Helper()
	c.poll(waitTimeout, "no allocation is pending", func() string {
		pending, _, err := c.nomad.Allocations().List(&nomadapi.QueryOptions{Filter: `ClientStatus == "pending" and DesiredStatus == "run"`})
		must(c.t, err)
		return missingUnless(len(pending) == 0, "%d allocations are pending", len(pending))
	})
}

func (c hostCluster) awaitNodeState(h *host, want string) {
	c.t.Helper()
	c.poll(waitTimeout, fmt.Sprintf("%s is %s", h.name, want), func() string {
		n := c.node(h.name)
		return missingUnless(n.State == want, "the node is %s: %s", n.State, n.Why)
	})
}

func (c hostCluster) stopAgents() {
	for _, h := range c.agents {
		h.stop(c.t, "gangd", syscall.SIGTERM)
	}
}

func (c hostCluster) testAgentsStopped() {
	survivors := c.startSurvivors()
	writer := c.startWriter("interactive")
	locking := c.awaitWrite(c.submit(lockingWriter(writer.Template)), "1")
	c.stopAgents()
	wait := startFaultTimer()
	c.awaitPause(writer)
	c.poll(waitTimeout, "the lock's holder is killed", func() string {
		return missingUnless(len(rankPIDs(locking)) == 0, "the log is:\n%s", c.rankLog(locking))
	})
	wait()
	c.restore()
	c.requireUnharmed(survivors)
	c.finishWriter(writer)
	if s := c.awaitWrite(locking.ID, "2"); s.Failures != 0 || !strings.Contains(s.Attempts[0].Why, ".lock could block") {
		c.t.Errorf("want a requeue that spends no retry and names the lock: %s", describeGang(s))
	}
}

// testLeaderCutFromConsul blocks the leader's RPCs to the Consul server. Its local Consul agent, gossip and its links
// to the nodes keep working.
func (c hostCluster) testLeaderCutFromConsul() {
	survivors := c.startSurvivors()
	leader, follower := c.findLeader()
	leader.cut(c.t, []*host{c.server}, tcpPort(consulRPCPort)...)
	wait := startFaultTimer()
	c.poll(waitTimeout, follower.name+" leads", func() string {
		name := c.leaderName()
		return missingUnless(name == follower.name, "the lock's holder is %q", name)
	})
	c.awaitDoctorFinding(follower, leader.name+": the agent could not take over")
	c.awaitDoctorFinding(leader, leader.name+" cannot use Consul")
	c.requireUnharmed(survivors)
	wait()
	c.restore()
	c.requireUnharmed(survivors)
}
