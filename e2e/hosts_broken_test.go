package e2e

import (
	"fmt"
	"slices"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// testBrokenNode cuts a node off from its peers only. It still reaches gangd, Nomad and Consul, and its idle lane
// makes it the scheduler's first choice.
func (c hostCluster) testBrokenNode() {
	nodes := c.workers[:3]
	template := c.templateOn("impatient", nodes, []string{"-join-timeout", "4s"})
	// Each gang fills two nodes, so one of the three is always free.
	size := fmt.Sprintf("gpus = %d\ngpus_per_node = %d", 2*hostGPUs, hostGPUs)
	file := hostGang("two", template, size, 2, 0)
	before := c.await(c.submit(file), "success", hasSucceeded)
	broken := nodes[slices.IndexFunc(nodes, func(h *host) bool { return h.name == before.Attempts[len(before.Attempts)-1].Members[1].NodeName })]
	broken.cut(c.t, c.workers, exceptGossip)

	hit := c.await(c.submit(file), "success", hasSucceeded)
	if hit.Attempt != 2 || !ranOn(hit.Attempts[0], broken) {
		c.t.Errorf("want one failed attempt, on %s: %s", broken.name, describeGang(hit))
	}
	c.awaitNodeState(broken, client.NodeUnhealthy)
	report, err := c.doctor()
	if findings := containing(strings.Split(report, "\n"), "unhealthy"); err == nil || len(findings) != 1 || !strings.Contains(findings[0], broken.name) {
		c.t.Errorf("doctor should fail, and name only %s as unhealthy:\n%s", broken.name, report)
	}
	// The remaining gangs must succeed at their first attempt, so they use the default join timeout.
	template = c.ddimOn(nodes...)
	if next := c.await(c.submit(hostGang("next", template, size, 2, 0)), "success", hasSucceeded); next.Attempt != 1 {
		c.t.Errorf("a gang failed after the node was marked unhealthy: %s", describeGang(next))
	}

	c.restore()
	all := hostGang("three", template, "gpus = 3\ngpus_per_node = 1", 2, 0)
	if s := c.await(c.submit(all), "success", hasSucceeded); s.Attempt != 1 || !ranOn(s.Attempts[0], broken) {
		c.t.Errorf("the repaired node %s did not run a gang: %s", broken.name, describeGang(s))
	}
}

func ranOn(a gang.Attempt, h *host) bool {
	return slices.ContainsFunc(a.Members, func(m gang.AttemptMember) bool { return m.NodeName == h.name })
}
