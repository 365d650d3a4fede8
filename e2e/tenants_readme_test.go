package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

// testReadmeJobWithPackagedPolicy follows the manual's "Allow Nomad jobs", and submits the README's job as a tenant.
func testReadmeJobWithPackagedPolicy(t *testing.T, c *testCluster) {
	extract := func(file, pattern string) string {
		content, err := os.ReadFile(filepath.Join(c.root, file))
		must(t, err)
		match := regexp.MustCompile("(?s)" + pattern).FindSubmatch(content)
		if match == nil {
			t.Fatalf("%s has nothing that matches %q", file, pattern)
		}
		return string(match[1])
	}
	c.configOf("gangd-0").reload(extract("gangd/packaging/examples/policy.hcl", "(.*)"))
	steps := extract("docs/operate/templates.md", "## Allow Nomad jobs.*?```sh[^\n]*\n(.*?)```")
	shell := exec.CommandContext(t.Context(), "sh", "-ec", `PATH=$0:$PATH; `+strings.ReplaceAll(steps, "/usr/share/gangd/", ""), c.bin)
	shell.Dir = c.root
	shell.Env = c.env
	if out, err := shell.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", steps, err, out)
	}
	defer c.run("nomad", "job", "stop", "-purge", "-detach", "jobspec")

	tenant := c.tenant("reader")
	job := c.writeFile("hello.nomad.hcl", extract("README.md", "title=\"hello.nomad.hcl\"\n(.*?)```"))
	words := strings.Fields(tenant.run("gangd", "submit", "-detach", job))
	id := gang.ID(words[len(words)-1]) // the ID follows any notes
	c.awaitState(id, waitTimeout, gang.Succeeded)
	if status := tenant.run("gangd", "status", "-json", string(id)); !strings.Contains(status, strconv.Itoa(8*14<<10)) {
		t.Errorf("a member does not have 14 GiB for each of its GPUs:\n%s", status)
	}
	c.eventually(waitTimeout, "both members have logged", func() string {
		logs, _ := tenant.tryRun("gangd", "logs", string(id))
		return missingUnless(strings.Contains(logs, "member 0 on client-") && strings.Contains(logs, "member 1 on client-"), "%s", logs)
	})
}
