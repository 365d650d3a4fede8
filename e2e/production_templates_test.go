package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	nomadapi "github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// testTemplatesInProduction covers the template features that depend on Nomad. The cases mostly wait for Nomad, so
// they run concurrently.
func testTemplatesInProduction(t *testing.T, c *testCluster) {
	t.Cleanup(func() {
		c.cancelAll()
		c.awaitIdle(laneIdle + waitTimeout)
	})
	var cases sync.WaitGroup
	for name, run := range map[string]func(*testCluster){
		"unmet constraint": (*testCluster).testUnmetConstraint,
		"one node matches": (*testCluster).testOneNodeMatches,
		"host volume":      (*testCluster).testMountsHostVolume,
		"variables":        (*testCluster).testReadsVariables,
	} {
		cases.Go(func() { t.Run(name, func(t *testing.T) { run(c.with(t)) }) })
	}
	cases.Wait()
}

// registerScriptTemplate registers a template that runs a shell script, with extra blocks in its group and task.
func (c *testCluster) registerScriptTemplate(name, script, group, task string) {
	c.t.Helper()
	c.registerVariant(name, []string{"-c", script}, `default     = "gangd-ddim"`, `default     = "sh"`,
		`processes = "gpu"`, "processes = \"node\"\nprotocol = \"none\"",
		`task "runner" {`, group+"\ntask \"runner\" {\n"+task)
}

func constraintBlock(attribute, operator, value string) string {
	return fmt.Sprintf("constraint {\nattribute = %q\noperator = %q\nvalue = %q\n}\n", attribute, operator, value)
}

func oneGPUOf(template string, attributes ...string) string {
	return withTemplate(template, gangFile(template, shape(1, 1, attributes...), ""))
}

// requireSucceedsOnNode requires that the gang succeeds on the node, and was never tried elsewhere.
func (c *testCluster) requireSucceedsOnNode(id gang.ID, node string) {
	c.t.Helper()
	s := c.awaitState(id, waitTimeout, gang.Succeeded)
	want := c.nomadNode(node).ID
	if s.Members[0].Node != want || slices.ContainsFunc(s.Avoid, func(id string) bool { return id != want }) {
		c.t.Errorf("gang %s ran on %s, want %s; attempts: %+v", id, s.Members[0].Node, want, s.Attempts)
	}
}

func (c *testCluster) testUnmetConstraint() {
	c.registerScriptTemplate("picky", "true", constraintBlock("${meta.disk}", "=", "nvme"), "")
	var ids []gang.ID
	for range 10 {
		ids = append(ids, c.submit(oneGPUOf("picky", `tier = "background"`)))
	}
	c.awaitState(c.submit(gangFile("bystander", shape(1, 1, `tier = "interactive"`, `tenant = "other"`), briefParams)), waitTimeout, gang.Succeeded)
	c.awaitFindings(true, "template picky's constraint ${meta.disk} = nvme")
	for _, id := range ids {
		if s := c.status(id); s.Attempt != 0 || s.Code != client.WaitConstraint || !strings.Contains(s.Reason, "${meta.disk} = nvme") {
			c.t.Errorf("gang %s had %d attempts, and waits with %s, want no attempt and a wait for the constraint: %s", id, s.Attempt, s.Code, s.Reason)
		}
	}
	c.t.Log(c.status(ids[0]).Reason)
	for _, n := range c.nodes() {
		if n.State == client.NodeFull {
			c.t.Errorf("%s is full: %s", n.Name, n.Why)
		}
	}
	for _, id := range ids[1:] {
		c.run("gangd", "cancel", string(id))
	}
	c.run("nomad", "node", "meta", "apply", "-node-id", c.nomadNode("client-1").ID, "disk=nvme")
	c.requireSucceedsOnNode(ids[0], "client-1")
	c.awaitFindings(false, "template picky")
}

func (c *testCluster) testOneNodeMatches() {
	leaf := constraintBlock("${meta.gangd_leaf}", "=", "leaf-1")
	c.registerScriptTemplate("narrow", "true", leaf, constraintBlock("${node.unique.name}", "regexp", "-[02]"))
	c.requireSucceedsOnNode(c.submit(oneGPUOf("narrow")), "client-2")

	// A queued gang follows a change of its template.
	c.registerScriptTemplate("narrow", "true", leaf, constraintBlock("${attr.nomad.version}", "version", "< 1.0"))
	id := c.submit(oneGPUOf("narrow"))
	c.awaitFindings(true, "template narrow")
	c.registerScriptTemplate("narrow", "true", leaf, constraintBlock("${node.unique.name}", "!=", "client-2"))
	c.requireSucceedsOnNode(id, "client-3")
}

func (c *testCluster) testMountsHostVolume() {
	target := filepath.Join(c.dir, "mounted")
	c.registerScriptTemplate("mounting", "echo hello > "+target+"/greeting",
		"volume \"v\" {\ntype = \"host\"\nsource = \"data\"\n}", fmt.Sprintf("volume_mount {\nvolume = \"v\"\ndestination = %q\n}", target))
	id := c.submit(oneGPUOf("mounting"))
	c.awaitFindings(true, "add a host_volume block")

	policy, _, err := c.nomad.ACLPolicies().Info("gangd", nil)
	must(c.t, err)
	policy.Rules += "\nhost_volume \"data\" { policy = \"write\" }\n"
	_, err = c.nomad.ACLPolicies().Upsert(policy, nil)
	must(c.t, err)

	c.requireSucceedsOnNode(id, "client-0")
	if text, err := os.ReadFile(filepath.Join(c.nomadNode("client-0").HostVolumes["data"].Path, "greeting")); string(text) != "hello\n" {
		c.t.Errorf("the volume's file has %q (error %v), want \"hello\"", text, err)
	}
	c.awaitFindings(false, "template mounting")
}

// testReadsVariables checks the error for a template that reads its own variable path, and both alternatives that the
// error suggests.
func (c *testCluster) testReadsVariables() {
	for name, path := range map[string]string{"secretive": "nomad/jobs/secretive", "communal": "nomad/jobs"} {
		_, _, err := c.nomad.Variables().Create(&nomadapi.Variable{Path: path, Items: nomadapi.VariableItems{"key": "sesame"}}, nil)
		must(c.t, err)
		c.registerScriptTemplate(name, "grep -q sesame secrets/key", "",
			fmt.Sprintf("template {\ndestination = \"secrets/key\"\ndata = %q\n}", `{{ with nomadVar "`+path+`" }}{{ .key }}{{ end }}`))
	}
	denied := c.submit(oneGPUOf("secretive"))
	c.awaitState(c.submit(oneGPUOf("communal")), waitTimeout, gang.Succeeded)
	s := c.awaitState(denied, waitTimeout, gang.Failed)
	if !strings.Contains(s.Why, "nomad/jobs/secretive") || !strings.Contains(s.Why, "-namespace") || strings.Contains(s.Why, "ready_timeout") {
		c.t.Errorf("the error does not name the path and the alternative")
	}
	c.t.Logf("after %d ms: %s", s.Times.Ended-s.Accepted, s.Why)
	c.awaitFindings(true, "nomad/jobs/secretive")

	c.run("nomad", "acl", "policy", "apply", "-namespace", "ml", "secretive",
		c.writeFile("secretive.policy.hcl", "namespace \"ml\" {\nvariables {\npath \"nomad/jobs/secretive\" { capabilities = [\"read\"] }\n}\n}\n"))
	c.awaitState(c.submit(oneGPUOf("secretive")), waitTimeout, gang.Succeeded)
	c.awaitFindings(false, "nomad/jobs/secretive")
}
