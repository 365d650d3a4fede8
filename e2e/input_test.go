package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

var inputScenarios = []scenario{
	{"invalid HCL is reported with its position, and changes nothing", (*testCluster).testRejectsInvalidHCL},
	{"an impossible gang is refused with the same message by the CLI and by HTTP", (*testCluster).testRefusesImpossibleGangs},
	{"an invalid template is refused with advice", (*testCluster).testRefusesInvalidTemplate},
	{"a template change does not affect running gangs", (*testCluster).testChangedTemplate},
}

// httpResult is the outcome of an HTTP request.
type httpResult struct {
	status int
	body   []byte
	err    error
}

// post sends HCL, as curl would.
func (c *testCluster) post(path, hcl string) httpResult {
	resp, err := c.client.Post(c.gangdURL+path, "application/hcl", strings.NewReader(hcl))
	if err != nil {
		return httpResult{err: err}
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 16<<20))
	return httpResult{resp.StatusCode, body, err}
}

// acceptedID requires a successful submission of one gang, and returns its ID.
func (c *testCluster) acceptedID(response httpResult) gang.ID {
	c.t.Helper()
	must(c.t, response.err)
	var out client.Gangs
	if err := json.Unmarshal(response.body, &out); err != nil || response.status != http.StatusCreated || len(out.Gangs) != 1 {
		c.t.Fatalf("the submission returned %d, want 201 and one gang: %s", response.status, response.body)
	}
	return gang.ID(out.Gangs[0].ID)
}

// errorOf returns the code and the message of an error response.
func (c *testCluster) errorOf(response httpResult) (code, message string) {
	c.t.Helper()
	must(c.t, response.err)
	var out client.ErrorBody
	if err := json.Unmarshal(response.body, &out); err != nil {
		c.t.Fatalf("HTTP %d: %s: %v", response.status, response.body, err)
	}
	return out.Error.Code, out.Error.Message
}

// requireExit runs a command that must exit with the given code, and returns its output.
func (c *testCluster) requireExit(code int, command string, args ...string) string {
	c.t.Helper()
	out, err := c.tryRun(command, args...)
	exit := new(exec.ExitError)
	if !errors.As(err, &exit) || exit.ExitCode() != code {
		c.t.Errorf("%s %s: %v, want exit code %d\n%s", command, strings.Join(args, " "), err, code, out)
	}
	return out
}

func (c *testCluster) requireContains(out string, words ...string) {
	c.t.Helper()
	for _, want := range words {
		if !strings.Contains(out, want) {
			c.t.Errorf("the output lacks %q:\n%s", want, out)
		}
	}
}

// writeFile creates a file in the cluster's directory, and returns its path.
func (c *testCluster) writeFile(name, text string) string {
	c.t.Helper()
	path := filepath.Join(c.dir, name)
	must(c.t, os.WriteFile(path, []byte(text), 0o644))
	return path
}

// gangCount returns the number of gangs that gangd knows.
func (c *testCluster) gangCount() int {
	c.t.Helper()
	var all client.Gangs
	must(c.t, c.get("/v1/gangs?limit=1", &all))
	return all.Total
}

func (c *testCluster) testRejectsInvalidHCL() {
	before := c.gangCount()
	for _, bad := range []struct {
		text  string
		words []string // expected in the error; the first one directly follows the file's name
	}{
		{"gang \"good\" {\n  template = \"ddim\"\n  gpus = 1\n}\ngang \"sea\" {\n  template = \"ddim\"\n  gpus = \"many\"\n}\n",
			[]string{`:7: Invalid gpus (in gang "sea")`, `  7 |   gpus = "many"`, "^^^^^^", "number"}},
		{"gang \"sea\" {\n  template = \"ddim\"\n  gpus = 8\n  colour = \"red\"\n}\n", []string{":4: ", `  4 |   colour = "red"`, "colour"}},
		{"gang \"sea\" {\n  template = \"ddim\"\n  gpus = 8\n", []string{":1: ", `  1 | gang "sea" {`, "Unclosed"}},
	} {
		file := c.writeFile("unreadable.hcl", bad.text)
		bad.words[0] = file + bad.words[0]
		c.requireContains(c.requireExit(2, "gangd", "submit", file), bad.words...)
		response := c.post("/v1/gangs", bad.text)
		code, message := c.errorOf(response)
		if response.status != http.StatusBadRequest || code != client.CodeUnreadable {
			c.t.Errorf("got HTTP status %d and code %s, want 400 and CodeUnreadable", response.status, code)
		}
		c.requireContains(message, strings.Replace(bad.words[0], file, "request", 1))
		c.requireContains(message, bad.words[1:]...)
	}
	file := c.writeFile("unreadable-agent.hcl", "http {\n  address = 4750\n}\n")
	c.requireContains(c.requireExit(2, "gangd", "agent", "-config", file), file+":2: ", "  2 |   address = 4750", "^^^^")
	if after := c.gangCount(); after != before {
		c.t.Errorf("gangd has %d gangs, want %d as before", after, before)
	}
}

func (c *testCluster) testRefusesImpossibleGangs() {
	before := c.gangCount()
	for _, bad := range []struct{ text, words string }{
		{gangFile("large", shape(40, 8), briefParams), "gpus: 40 requested, but the cluster has 32 on 4 nodes"},
		{gangFile("huge", shape(4096, 8), briefParams), "gpus: 4096 is not between 1 and 1024"},
		{gangFile("odd", shape(12, 8), briefParams), "gpus_per_node = 8"},
		{gangFile("tall", shape(16, 16), briefParams), "gpus_per_node: 16 requested, but the largest node has 8 GPUs"},
		{gangFile("wide", shape(32, 8, inOneLeaf), briefParams), "gpus: 32 as 4 x 8 need 4 nodes with 8 GPUs each in one leaf, and no leaf has more than 2"},
		{gangFile("level", shape(8, 8, "topology {\n require = \"rack\"\n}"), briefParams), `the cluster has no level "rack"`},
		{gangFile("tier", shape(8, 8, `tier = "gold"`), briefParams), `tier: "gold" is not configured; valid tiers are interactive, production, background`},
		{withTemplate("wan", gangFile("template", shape(8, 8), briefParams)), `Nomad has no job "wan"; an operator can register it with ` + "`nomad job run`"},
	} {
		c.requireContains(c.requireExit(1, "gangd", "submit", "-detach", c.writeFile("refused.hcl", bad.text)), bad.words)
		response := c.post("/v1/gangs", bad.text)
		code, message := c.errorOf(response)
		if response.status != http.StatusUnprocessableEntity || code != client.CodeRefused {
			c.t.Errorf("got HTTP status %d and code %s, want 422 and CodeRefused", response.status, code)
		}
		c.requireContains(message, bad.words)
	}
	// All gangs of a file are accepted, or none.
	both := gangFile("good", shape(8, 8), briefParams) + gangFile("large", shape(40, 8), briefParams)
	c.requireExit(1, "gangd", "submit", "-detach", c.writeFile("both.hcl", both))
	if after := c.gangCount(); after != before {
		c.t.Errorf("gangd has %d gangs, want %d as before", after, before)
	}
}

func (c *testCluster) testRefusesInvalidTemplate() {
	before := c.gangCount()
	c.registerVariant("restarts", nil, "attempts = 0\n      mode     = \"fail\"", "attempts = 2\n      mode     = \"delay\"", `meta_required = ["gangd_lane"]`, "")
	file := withTemplate("restarts", gangFile("restarts", shape(8, 8), briefParams))
	words := []string{
		`job "restarts"`, `group "member" > restart: `, `set attempts = 0 and mode = "fail"`,
		`meta_required lacks "gangd_lane": add it`,
	}
	c.requireContains(c.requireExit(1, "gangd", "submit", "-detach", c.writeFile("restarts.hcl", file)), words...)
	response := c.post("/v1/gangs", file)
	_, message := c.errorOf(response)
	if response.status != http.StatusUnprocessableEntity {
		c.t.Errorf("got HTTP status %d, want 422", response.status)
	}
	c.requireContains(message, words...)
	if after := c.gangCount(); after != before {
		c.t.Errorf("gangd has %d gangs, want %d as before", after, before)
	}
}

func (c *testCluster) testChangedTemplate() {
	c.registerVariant("changing", []string{"-peer-timeout", "31s"})
	file := func(name, params string) string {
		return withTemplate("changing", gangFile(name, shape(8, 8), params))
	}
	old := c.submit(file("old", longParams))
	before := c.awaitFirstStep(old)
	ranks := c.ranks(before)
	c.registerVariant("changing", []string{"-peer-timeout", "32s"})
	changed := c.submit(file("new", longParams))
	for id, flag := range map[gang.ID]string{old: "-peer-timeout 31s", changed: "-peer-timeout 32s"} {
		for _, p := range c.ranks(c.awaitState(id, waitTimeout, gang.Running)) {
			c.requireContains(p.cmdline, flag)
		}
	}
	c.run("gangd", "cancel", string(changed))
	var after ganginfo.Status
	c.eventually(waitTimeout, "the old gang completes another step", func() string {
		after = c.awaitFirstStep(old)
		return missingUnless(after.Progress.Step > before.Progress.Step, "the gang is at step %d", after.Progress.Step)
	})
	if still := c.ranks(after); fmt.Sprint(pidsOf(still)) != fmt.Sprint(pidsOf(ranks)) || after.Attempt != 1 {
		c.t.Errorf("when the template changed, ranks %v had done step %d; now, in attempt %d, ranks %v have done step %d",
			pidsOf(ranks), before.Progress.Step, after.Attempt, pidsOf(still), after.Progress.Step)
	}
	c.run("gangd", "cancel", string(old))
}
