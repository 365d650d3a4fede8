package e2e

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// reactions lists the latencies that BenchmarkReactions measures, with their budgets.
var reactions = []struct {
	metric, what string
	budget       time.Duration
}{
	{"cancel", "the order to cancel, to the last of 4 runner processes gone", time.Second},
	{"fault", "a GPU fault, to gangd's knowledge of it", 250 * time.Millisecond},
	{"silence", "a host that falls silent, to gangd's suspicion", time.Second},
}

// BenchmarkReactions measures the latency of the urgent reactions of gangd and its nodes, once each per iteration,
// and prints a table. Use -benchtime=100x for 100 iterations. Each measurement includes the request that observes or
// triggers the reaction.
func BenchmarkReactions(b *testing.B) {
	c := startCluster(b, clusterOptions{basePort: 7200, clients: 2})
	c.timeSilenceDetection("client-0") // warm-up: a new leader allows nodes a longer silence
	took := make(map[string][]time.Duration)
	for b.Loop() {
		id := c.submit(gangFile("bench", shape(4, 4), longParams))
		busy := c.awaitState(id, waitTimeout, gang.Launching, gang.Running).Lanes[0].NodeName
		other := "client-0" // the node that the starting gang does not use
		if busy == other {
			other = "client-1"
		}
		took["fault"] = append(took["fault"], c.timeFaultDetection(other))
		took["silence"] = append(took["silence"], c.timeSilenceDetection(other))
		ranks := c.ranks(c.awaitFirstStep(id))
		ordered := time.Now()
		must(b, c.post("/v1/gangs/"+string(id)+"/cancel", "").err)
		took["cancel"] = append(took["cancel"], c.timeUntil(ordered, "the gang's processes end", func() bool { return len(livingProcesses(ranks)) == 0 }))
		c.awaitState(id, waitTimeout, gang.Cancelled)
	}
	var table strings.Builder
	fmt.Fprintf(&table, "%-62s %8s %8s %8s %6s\n", "from .. to", "budget", "p50", "max", "times")
	for _, r := range reactions {
		all := took[r.metric]
		slices.Sort(all)
		median, most := all[len(all)/2], all[len(all)-1]
		b.ReportMetric(millis(median), r.metric+"-p50-ms")
		b.ReportMetric(millis(most), r.metric+"-max-ms")
		fmt.Fprintf(&table, "%-62s %8s %8s %8s %6d\n", r.what, r.budget, median.Round(time.Millisecond), most.Round(time.Millisecond), len(all))
	}
	b.Logf("\n%s", table.String())
}

// timeUntil waits until a condition holds, and returns the time elapsed since the given moment.
func (c *testCluster) timeUntil(since time.Time, what string, done func() bool) time.Duration {
	c.t.Helper()
	for !done() {
		if time.Since(since) > waitTimeout {
			c.t.Fatalf("waiting for %q timed out after %s", what, waitTimeout)
		}
		time.Sleep(time.Millisecond)
	}
	return time.Since(since)
}

// timeFaultDetection breaks a GPU, returns how long gangd takes to notice, and repairs the GPU.
func (c *testCluster) timeFaultDetection(node string) time.Duration {
	unhealthy := func() bool { return strings.Contains(c.node(node).GPUs[7].Reason, "XID") }
	broken := time.Now()
	c.appendGPUFault(node, "xid 119 gpu 7")
	took := c.timeUntil(broken, "gangd knows of the fault", unhealthy)
	c.appendGPUFault(node, "recover gpu 7")
	c.timeUntil(time.Now(), "gangd knows of the GPU's recovery", func() bool { return !unhealthy() })
	return took
}

// timeSilenceDetection freezes all of gangd's processes on a node, returns how long gangd takes to notice, and resumes them.
func (c *testCluster) timeSilenceDetection(node string) time.Duration {
	var stopped []process
	for _, p := range c.processesOf(node) {
		if strings.Contains(p.cmdline, "gangd-") {
			stopped = append(stopped, p)
		}
	}
	signal := func(s syscall.Signal) {
		for _, p := range stopped {
			_ = syscall.Kill(p.pid, s) // a keeper may have ended
		}
	}
	signal(syscall.SIGSTOP)
	silent := time.Now()
	took := c.timeUntil(silent, "the silence is noticed", func() bool { return c.node(node).State == client.NodeSilent })
	signal(syscall.SIGCONT)
	c.timeUntil(time.Now(), "the node is back", func() bool { return c.node(node).State == client.NodeReady })
	return took
}
