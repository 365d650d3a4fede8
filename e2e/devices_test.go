package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// testGPUFaults checks that XIDs and failed probes take GPUs out of service, and that recovery returns them. A
// throttled GPU is reported, but stays healthy.
func (c *testCluster) testGPUFaults(t *testing.T, _ referenceVideo) {
	c = c.with(t)
	c.injectGPUFault("client-0", "xid 119 gpu 3", 3)
	c.injectGPUFault("client-1", "xid 79 gpu 0", 0, 1, 2, 3, 4, 5, 6, 7)
	const steps = "    steps = 3\n    frames = 32\n    clips = 2\n    width = 64\n    height = 64"
	all := c.submit(gangFile("all", "  gpus = 32\n  gpus_per_node = 8", steps))
	// This gang fits client-0 best, because exactly seven GPUs are left there.
	seven := c.submit(gangFile("seven", "  gpus = 7", steps))
	two := c.submit(gangFile("two", "  gpus = 16\n  gpus_per_node = 8", steps))
	if on := c.awaitState(seven, time.Minute, gang.Succeeded).Lanes[0]; on.NodeName != "client-0" || !slices.Equal(on.GPUs, []int{0, 1, 2, 4, 5, 6, 7}) {
		t.Errorf("the gang of 7 ran on GPUs %v of %s, want the healthy GPUs of client-0", on.GPUs, on.NodeName)
	}
	for _, m := range c.awaitState(two, time.Minute, gang.Succeeded).Lanes {
		if m.NodeName == "client-0" || m.NodeName == "client-1" {
			t.Errorf("the gang of 2 x 8 ran on %s, which has faulty GPUs", m.NodeName)
		}
	}
	want := "needs 32 GPUs (4 nodes x 8); 23 of 23 usable H100-80GB are free; it cannot start until unavailable nodes or GPUs recover"
	c.eventually(waitTimeout, "the gang of 32 reports its wait reason", func() string {
		if s := c.status(all); s.State != gang.Queued || s.Code != client.WaitCapacity || s.Reason != want {
			return fmt.Sprintf("the gang is %s with code %s and the reason %q", s.State, s.Code, s.Reason)
		}
		return ""
	})
	c.awaitUnhealthyInNomad("client-0", 3)
	c.awaitUnhealthyInNomad("client-1", 0, 1, 2, 3, 4, 5, 6, 7)

	began := time.Now()
	c.appendGPUFault("client-0", "recover gpu 3")
	c.appendGPUFault("client-1", "recover all")
	s := c.awaitState(all, waitTimeout, gang.Running, gang.Finishing, gang.Succeeded)
	t.Logf("the gang of 32 started %s after the recovery", time.UnixMilli(s.Times.Started).Sub(began).Round(10*time.Millisecond))
	if s.Members.GPUs() != 32 {
		t.Errorf("the gang of 32 has %d GPUs", s.Members.GPUs())
	}
	c.awaitState(all, time.Minute, gang.Succeeded)
	c.awaitIdle(time.Minute)

	c.injectGPUFault("client-0", "remap pending gpu 5", 5)
	c.appendGPUFault("client-0", "recover gpu 5")
	c.appendGPUFault("client-0", "throttle heat gpu 2")
	c.eventually(waitTimeout, "Nomad shows the slow GPU", func() string {
		out := c.run("nomad", "node", "status", "-stats", c.nomadNode("client-0").ID)
		if n := strings.Count(out, "hardware thermal slowdown"); n != 1 || !strings.Contains(out, "Power usage") {
			return fmt.Sprintf("%d GPUs are throttled, want 1:\n%s", n, out)
		}
		return ""
	})
	for _, g := range c.node("client-0").GPUs {
		if !g.Healthy {
			t.Errorf("GPU %d is unhealthy, want healthy: %s", g.Index, g.Reason)
		}
	}
	c.appendGPUFault("client-0", "throttle none gpu 2")
}

// injectGPUFault injects a fault, and waits until gangd reports the given GPUs as unhealthy. BenchmarkReactions times that.
func (c *testCluster) injectGPUFault(node, line string, want ...int) {
	c.t.Helper()
	began := time.Now()
	c.appendGPUFault(node, line)
	c.eventually(waitTimeout, fmt.Sprintf("gangd knows of %q on %s", line, node), func() string {
		var bad []int
		for _, g := range c.node(node).GPUs {
			if !g.Healthy {
				bad = append(bad, g.Index)
			}
		}
		if !slices.Equal(bad, want) {
			return fmt.Sprintf("GPUs %v are unhealthy", bad)
		}
		return ""
	})
	c.t.Logf("gangd knew of %q on %s after %s: %s", line, node, time.Since(began).Round(time.Millisecond), c.node(node).GPUs[want[0]].Reason)
}

// awaitUnhealthyInNomad waits until Nomad's servers know which GPUs are unhealthy.
func (c *testCluster) awaitUnhealthyInNomad(node string, want ...int) {
	c.t.Helper()
	began := time.Now()
	index := make(map[string]int)
	for _, g := range c.node(node).GPUs {
		index[g.UUID] = g.Index
	}
	c.eventually(waitTimeout, fmt.Sprintf("Nomad knows which GPUs of %s are unhealthy", node), func() string {
		var bad []int
		for _, group := range c.nomadNode(node).NodeResources.Devices {
			for _, instance := range group.Instances {
				if !instance.Healthy {
					bad = append(bad, index[instance.ID])
				}
			}
		}
		slices.Sort(bad)
		if !slices.Equal(bad, want) {
			return fmt.Sprintf("Nomad reports GPUs %v as unhealthy", bad)
		}
		return ""
	})
	c.t.Logf("Nomad's servers knew of %s after another %s", node, time.Since(began).Round(10*time.Millisecond))
}
