package e2e

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

func init() {
	pytorchSubtests = append(pytorchSubtests,
		subtest{name: "tenant bad overrides", run: testTenantBadOverrides},
		subtest{name: "tenant logs in a shared lane", nodes: 1, run: testTenantSharedLane},
		subtest{name: "tenant program", run: testTenantProgram},
		subtest{name: "tenant runner", run: testTenantRunner},
	)
}

const allowAllOverrides = `allow_overrides = ["command", "args", "env", "files"]`

// tenantUser is a user who has only a tenant token.
type tenantUser struct {
	c    *testCluster
	name string
	api  *client.Client
}

func (c *testCluster) tenantUser(name string) tenantUser {
	file := filepath.Join(c.dir, name)
	c.run("gangd", "token", "create", "-tenant", name, "-out", file)
	token, err := os.ReadFile(file)
	must(c.t, err)
	api, err := client.New(client.Config{Address: c.gangdURL, Token: strings.TrimSpace(string(token))})
	must(c.t, err)
	return tenantUser{c, name, api}
}

func (u tenantUser) run(args ...string) string {
	u.c.t.Helper()
	out, err := u.c.runWithToken(u.name, args...)
	must(u.c.t, err)
	return out
}

func (u tenantUser) submit(attributes string) string {
	u.c.t.Helper()
	file := u.c.writeFile(u.name+".hcl", fmt.Sprintf("gang %q {\n%s\n}\n", u.name, attributes))
	out := strings.TrimSpace(u.run("submit", "-detach", file))
	return out[strings.LastIndex(out, "\n")+1:] // a notice may precede the ID
}

// unprivilegedUser returns an account that tasks can run as, and lets it reach its task directory.
func (c *testCluster) unprivilegedUser() string {
	if os.Geteuid() == 0 {
		must(c.t, os.Chmod(filepath.Dir(c.dir), 0o711))
		return "nobody"
	}
	return fmt.Sprint(os.Geteuid())
}

// registerTenantTemplate registers a template whose command is Python.
func (c *testCluster) registerTenantTemplate(name, account, config string, args ...string) {
	c.registerVariant(name, append([]string{}, args...),
		`driver = "gang"`, fmt.Sprintf("driver = \"gang\"\nuser = %q", account),
		"= var.command", fmt.Sprintf("= %q\nready_timeout = \"5m\"\n%s", torchPython(c.t), config))
}

func requireSubstrings(t *testing.T, output string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(output, part) {
			t.Errorf("missing %q in:\n%.4000s", part, output)
		}
	}
}

// testTenantProgram runs uploaded PyTorch code on two nodes. Rank 1 fails first, and rank 0 exits first.
func testTenantProgram(t *testing.T, c *testCluster) {
	u := c.tenantUser("engineer")
	c.registerTenantTemplate("own-program", c.unprivilegedUser(), "protocol = \"none\"\n"+allowAllOverrides)
	c.writeFile("value.txt", "21")
	id := u.submit(fmt.Sprintf(`
		template      = "own-program"
		gpus          = 2
		gpus_per_node = 1
		infra_retries = 0
		reuse         = "never"
		args          = ["main.py", "a b; $(id) *", "$${RANK}"]
		env           = { FAILING_RANK = 1, GLOO_SOCKET_IFNAME = "lo" }
		files         = { "main.py" = "%s/e2e/testdata/tenant/allreduce.py", "data/value.txt" = "value.txt" }`, c.root))
	ended := c.awaitState(gang.ID(id), 3*waitTimeout, gang.Failed)
	requireSubstrings(t, u.run("status", id), "ValueError: empty batch", `main.py", line`)
	if f, err := u.api.Failure(t.Context(), id, 0); err != nil || f.Rank != 1 {
		t.Errorf("first failure: %+v, %v; want rank 1", f, err)
	}

	for _, m := range ended.EndedAttempt().Members {
		c.eventually(waitTimeout, "Nomad has collected the allocation", func() string {
			must(t, c.nomad.System().GarbageCollect())
			if _, _, err := c.nomad.Allocations().Info(m.Allocation, nil); err == nil {
				return m.Allocation + " still exists"
			}
			return ""
		})
	}
	line := "rank %d | total=42 root=False args=['a b; $(id) *', '%[1]d']"
	requireSubstrings(t, u.run("logs", id), fmt.Sprintf(line, 0), fmt.Sprintf(line, 1))
	one := u.run("logs", "-rank", "1", "-attempt", "1", id)
	requireSubstrings(t, one, fmt.Sprintf(line, 1))
	if strings.Contains(one, "rank 0 |") {
		t.Errorf("-rank 1 shows rank 0:\n%s", one)
	}
}

// testTenantSharedLane runs the gangs of two tenants back to back in the same runner processes, and requires that
// each sees only its own logs.
func testTenantSharedLane(t *testing.T, c *testCluster) {
	c.registerTenantTemplate("echo", "", fmt.Sprintf("env {\nPYTHONPATH = %q\n}", c.gangrunSources()), "-B", c.root+"/e2e/testdata/tenant/echo.py")
	users := []tenantUser{c.tenantUser("apple"), c.tenantUser("banana")}
	var ids []string
	for _, u := range users {
		ids = append(ids, u.submit(fmt.Sprintf("template = \"echo\"\ngpus = 8\nparams = { words = %q, until = \"%s/go-on\" }", u.name, c.dir)))
	}
	followed := users[0].follow(ids[0], "rank 7 | begin apple", func() { c.writeFile("go-on", "") })
	var lanes []gang.LaneID
	for i, u := range users {
		lanes = append(lanes, c.awaitState(gang.ID(ids[i]), waitTimeout, gang.Succeeded).Members[0].Lane)
		logs := u.run("logs", ids[i])
		if own, other := strings.Count(logs, u.name), strings.Count(logs, users[1-i].name); own != 8*2002 || other != 0 {
			t.Errorf("%s sees %d of its own lines and %d of the other tenant's, want all of its own and no others", u.name, own, other)
		}
		if i == 0 && followed != logs {
			t.Errorf("logs -f printed %d bytes, and logs %d", len(followed), len(logs))
		}
		if _, err := u.api.LogPage(t.Context(), ids[1-i], client.LogQuery{}); client.ErrorCode(err) != client.CodeNotFound {
			t.Errorf("%s requested the other tenant's logs: got %v, want not found", u.name, err)
		}
	}
	if lanes[0] != lanes[1] {
		t.Errorf("the gangs ran in different lanes: %v", lanes)
	}
}

// follow returns the output of gangd logs -f, and calls the function when the marker appears.
func (u tenantUser) follow(id, marker string, then func()) string {
	ctx, cancel := context.WithTimeout(u.c.t.Context(), 3*waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(u.c.root, ".bin/gangd"), "logs", "-f", id)
	cmd.Env = []string{"GANGD_ADDR=" + u.c.gangdURL, "GANGD_TOKEN_FILE=" + filepath.Join(u.c.dir, u.name)}
	stdout, err := cmd.StdoutPipe()
	must(u.c.t, err)
	must(u.c.t, cmd.Start())
	var all strings.Builder
	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		fmt.Fprintln(&all, lines.Text())
		if lines.Text() == marker {
			then()
		}
	}
	must(u.c.t, cmd.Wait())
	return all.String()
}

// testTenantRunner uploads a resident runner. Each gang gets a new lane, and startup errors are logged.
func testTenantRunner(t *testing.T, c *testCluster) {
	u := c.tenantUser("author")
	c.registerTenantTemplate("own-runner", c.unprivilegedUser(), allowAllOverrides)
	const common = "template = \"own-runner\"\ngpus = 1\ninfra_retries = 0\n"
	bundle := filepath.Join(t.TempDir(), "gangrun.py")
	text, err := exec.Command("../.tools/gangrun-bundle").Output()
	must(t, err)
	must(t, os.WriteFile(bundle, text, 0o644))
	good := u.submit(common + fmt.Sprintf(`
		args   = ["echo.py"]
		files  = { "echo.py" = "%s/e2e/testdata/tenant/echo.py", "gangrun.py" = %q }
		params = { words = "uploaded", until = "." }`, c.root, bundle))
	lane := c.awaitState(gang.ID(good), waitTimeout, gang.Succeeded).Members[0].Lane
	requireSubstrings(t, u.run("logs", good), "rank 0 | end uploaded")

	bad := u.submit(common + `args = ["-c", "import no_such_module"]`)
	if c.awaitState(gang.ID(bad), waitTimeout, gang.Failed).Members[0].Lane == lane {
		t.Error("a lane that ran a tenant's code was reused")
	}
	requireSubstrings(t, u.run("logs", "-failure", bad), "Traceback", "ModuleNotFoundError")
}

// testTenantBadOverrides checks that each mistake is reported once, without a retry.
func testTenantBadOverrides(t *testing.T, c *testCluster) {
	u := c.tenantUser("careless")
	c.registerTenantTemplate("open", c.unprivilegedUser(), "protocol = \"none\"\n"+allowAllOverrides)
	c.registerTenantTemplate("as-root", "root", allowAllOverrides)
	defer c.run("nomad", "job", "stop", "-purge", "-detach", "as-root")
	for field, request := range map[string]client.GangRequest{
		"command":  {Template: "ddim", Command: "true"},
		"template": {Template: "as-root", Command: "true"},
		"reuse":    {Template: "open", Command: "true", Reuse: "any"},
		"env":      {Template: "open", Env: map[string]string{"GANGD_ATTEMPT": "0"}},
	} {
		request.Name = "refused"
		request.GPUs = 1
		_, err := u.api.Submit(t.Context(), request)
		if e, ok := errors.AsType[*client.Error](err); !ok || e.Code != client.CodeRefused || e.Param == nil || *e.Param != field {
			t.Errorf("got %v, want a refusal of %s", err, field)
		}
	}
	c.writeFile("no-shebang", "echo only a shell would run this\n")
	for _, command := range []string{"no-such-program", "./no-shebang"} {
		id := u.submit(fmt.Sprintf("template = \"open\"\ngpus = 1\nfiles = [\"no-shebang\"]\ncommand = %q", command))
		if g := c.awaitState(gang.ID(id), waitTimeout, gang.Failed); g.Attempt != 1 || !strings.Contains(g.Why, "bad_input") {
			t.Errorf("%s: failed in attempt %d, want bad_input in the first: %s", command, g.Attempt, g.Why)
		}
	}
}
