package agent

import (
	"syscall"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/node/link"
)

// silentHosts selects the metric that counts how often a node was reported as silent.
const silentHosts = `="HostSilent"}`

// silenceLastNode freezes the last node twice in each half of a run, and returns how long the leader took to report
// it as silent. It does nothing in a run that is too short to keep the freezes apart from the failover.
func (b *nomadBench) silenceLastNode(run time.Duration) (took latencies) {
	if run < time.Minute {
		return nil
	}
	started := time.Now()
	for _, tenths := range []time.Duration{2, 4, 7, 9} {
		time.Sleep(time.Until(started.Add(run * tenths / 10)))
		took = append(took, b.timeSilence().Round(time.Millisecond))
	}
	return took
}

func (b *nomadBench) timeSilence() time.Duration {
	process := b.sims[len(b.sims)-1].Process
	path := "/v1/cluster?node=" + newSimNode(*loadNodes-1, nil).id
	started := time.Now()
	_ = process.Signal(syscall.SIGSTOP) // if the process has exited, its gangs fail the test
	defer process.Signal(syscall.SIGCONT)
	time.Sleep(link.SilentAfter - link.HeartbeatInterval) // the earliest time at which the node can count as silent
	for ; time.Since(started) < testTimeout; time.Sleep(20 * time.Millisecond) {
		var cluster client.Cluster
		b.get(path, &cluster)
		if len(cluster.Nodes) == 1 && cluster.Nodes[0].State == "silent" {
			return time.Since(started)
		}
	}
	b.t.Errorf("a frozen node was not reported silent after %s", testTimeout)
	return testTimeout
}
