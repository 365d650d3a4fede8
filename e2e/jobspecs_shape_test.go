package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

const shapedGang = `gang "shaped" {
  template    = "shapes"
  gpus        = 2
  cpu         = 150
  memory      = "300MiB"
  processes   = "node"
  constraints = [{ attribute = "$${meta.shape}", value = "round" }]
  volumes     = [{ source = "data", destination = "/mnt/shaped/data", read_only = true, access_mode = "single-node-multi-writer", attachment_mode = "file-system" }]
  ports       = { board = 0, fixed = 6006 }
  args        = ["-c", "echo ranks=$WORLD_SIZE port=$${GANGD_PORT_board} $(cat /mnt/shaped/data/data); sleep 600"]
}`

// testLaneOverrides runs a tenant's gang with its own resources, constraints, volumes and ports.
func testLaneOverrides(t *testing.T, c *testCluster) {
	registerShapesTemplate(t, c)
	tenant := c.tenant("shaper")
	tenant.requireRefusal([]string{"submit", "-detach", c.writeFile("writes.hcl", strings.Replace(shapedGang, "true", "false", 1))}, "only for reading")
	id := tenant.submit(shapedGang)
	awaitOutput := func(as *testCluster, fact, program string, args ...string) {
		t.Helper()
		c.eventually(waitTimeout, program+" shows "+fact, func() string {
			out, _ := as.tryRun(program, args...)
			return missingUnless(strings.Contains(out, fact), "the output is:\n%s", out)
		})
	}
	awaitOutput(tenant, "the gang's constraint ${meta.shape} = round", "gangd", "status", string(id))
	node := c.nomadNode("client-0").ID
	c.run("nomad", "node", "meta", "apply", "-node-id", node, "shape=round")
	defer c.run("nomad", "node", "meta", "apply", "-node-id", node, "-unset", "shape")

	member := c.awaitState(id, waitTimeout, gang.Running).Lanes[0]
	address := member.Ports["board"]
	if address == "" || !strings.HasSuffix(member.Ports["fixed"], ":6006") {
		t.Fatalf("got ports %v, want a dynamic port and port 6006", member.Ports)
	}
	awaitOutput(tenant, address, "gangd", "status", string(id))
	awaitOutput(tenant, "ranks=1 port="+address[strings.LastIndex(address, ":")+1:]+" mounted", "gangd", "logs", string(id))
	awaitOutput(c, fmt.Sprintf("Gang %s attempt 1 started (member 0, rank 0) for tenant shaper in tier", id), "nomad", "alloc", "status", member.Allocation)
	job, _, err := c.nomad.Jobs().Info(member.Job, nil)
	must(t, err)
	if r := job.TaskGroups[0].Tasks[0].Resources; *r.CPU != 150 || *r.MemoryMB != 300 {
		t.Errorf("the lane has %d MHz and %d MiB, want 150 and 300", *r.CPU, *r.MemoryMB)
	}
	tenant.run("gangd", "cancel", string(id))
	c.awaitState(id, waitTimeout, gang.Cancelled)
}

func registerShapesTemplate(t *testing.T, c *testCluster) {
	job, err := os.ReadFile("../jobspecs/custom/custom.nomad.hcl")
	must(t, err)
	config := "allow_volumes = [\"data\"]\n" + `allow_overrides = ["processes", "constraints", "volumes", "ports", `
	c.run("nomad", "job", "run", c.writeFile("shapes.nomad.hcl", strings.NewReplacer(`job "custom"`, `job "shapes"`, "allow_overrides = [", config).Replace(string(job))))
	t.Cleanup(func() { c.run("nomad", "job", "stop", "-purge", "-detach", "shapes") })
	allowDataVolume(t, c)
}

// allowDataVolume lets gangd's Nomad token mount the volume, until the test ends.
func allowDataVolume(t *testing.T, c *testCluster) {
	policy, _, err := c.nomad.ACLPolicies().Info("gangd", nil)
	must(t, err)
	setRules := func(rules string) {
		changed := *policy
		changed.Rules = rules
		_, err := c.nomad.ACLPolicies().Upsert(&changed, nil)
		must(t, err)
	}
	setRules(policy.Rules + "\nhost_volume \"data\" { policy = \"read\" }\n")
	t.Cleanup(func() { setRules(policy.Rules) })
}
