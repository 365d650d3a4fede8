package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func init() {
	pytorchSubtests = append(pytorchSubtests, subtest{name: "check required", run: testRequiredCheck})
}

// awaitGPU waits until a GPU is out of service for a reason that contains the phrase, or until it is healthy if the
// phrase is "".
func (c *testCluster) awaitGPU(node string, index int, phrase string) {
	c.t.Helper()
	c.eventually(2*waitTimeout, fmt.Sprintf("GPU %d of %s has the reason %q", index, node, phrase), func() string {
		if g := c.node(node).GPUs[index]; g.Healthy != (phrase == "") || !strings.Contains(g.Reason, phrase) {
			return fmt.Sprintf("the GPU is %+v", g)
		}
		return ""
	})
}

func testRequiredCheck(t *testing.T, c *testCluster) {
	const node, index = "client-1", 3
	faults := c.registerCheck()
	configure := c.extraAgentConfig()
	configure("required_check {\n on = [\"fault\", \"quarantine\"]\n interval = \"3s\"\n}")
	c.awaitGPU(node, index, "")
	uuid := c.node(node).GPUs[index].UUID

	repair := faults.inject("wrong", uuid)
	c.injectGPUFault(node, "xid 119 gpu 3", index)
	id := c.submit(gangFile("whole-node", shape(8, 8, fmt.Sprintf("nodes = [%q]", node)), briefParams))
	c.appendGPUFault(node, "recover gpu 3")
	c.awaitFindings(true, "GPUs [3] have not passed the required check", uuid+": bfloat16 matmul")
	if s := c.status(id); s.State != gang.Queued || s.Attempt > 0 {
		t.Fatalf("before the GPU has passed, the gang is %s in attempt %d", s.State, s.Attempt)
	}
	repair()
	c.awaitState(id, 2*waitTimeout, gang.Succeeded)
	c.awaitFindings(false, "required check")

	if scaled(false, true) {
		c.run("gangd", "quarantine", "-start", uuid, "-reason", "test")
		c.run("gangd", "quarantine", "-end", uuid)
		c.awaitGPU(node, index, "awaiting the required check after quarantine")
		c.awaitGPU(node, index, "")

		configure(`required_check { on = ["join"] }`)
		for _, phrase := range []string{"awaiting the required check after join", ""} {
			c.awaitGPU(node, index, phrase)
		}
		c.awaitGPU("client-0", index, "")
	}
}
