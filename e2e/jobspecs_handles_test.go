package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const dispatchedGang = `job "sweep" {
  type      = "batch"
  node_pool = "all"
  parameterized {
    meta_required = ["gpus"]
  }
  group "gang" {
    task "gang" {
      driver = "gang"
      config {
        template = "ddim"
        gpus     = "${NOMAD_META_gpus}"
        params   = { prompt = "a red ball", width = 64, height = 64, frames = 16 }
      }
    }
  }
}`

const falseLane = `job "false-lane" {
  type      = "batch"
  node_pool = "all"
  meta { gangd_lane = "lane-1" }
  group "member" {
    task "member" {
      driver = "gang"
      env { GANGD_GPU_A = "0:A" }
      config { command = "/bin/true" }
    }
  }
}`

// nomadUser has only the nomad CLI, and a token for the namespace "gangs".
type nomadUser struct{ *testCluster }

func (u nomadUser) dispatch(gpus, params string) (job string) {
	return strings.Fields(u.run("nomad", "job", "dispatch", "-detach", "-meta", "gpus="+gpus, "sweep", u.writeFile("params.json", params)))[4]
}

// awaitAllocStatus waits until the status of one of a job's allocations contains all the texts, and returns the
// allocation's ID and node.
func (u nomadUser) awaitAllocStatus(job string, texts ...string) (allocation, node string) {
	u.t.Helper()
	u.eventually(waitTimeout, job+" shows "+strings.Join(texts, ", "), func() (all string) {
		for line := range strings.Lines(strings.TrimSpace(u.run("nomad", "job", "allocs", "-t", "{{range .}}{{.ID}} {{.NodeID}}\n{{end}}", job))) {
			allocation, node, _ = strings.Cut(strings.TrimSpace(line), " ")
			status := u.run("nomad", "alloc", "status", allocation)
			if !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(status, text) }) {
				return ""
			}
			all += status
		}
		return "allocations: " + all
	})
	return allocation, node
}

// follow copies an allocation's stderr to a file until the test ends, and returns its path.
func (u nomadUser) follow(allocation string) string {
	out, err := os.Create(filepath.Join(u.t.TempDir(), "log"))
	must(u.t, err)
	defer out.Close()
	cmd := exec.CommandContext(u.t.Context(), filepath.Join(u.bin, "nomad"), "alloc", "logs", "-f", "-stderr", allocation)
	cmd.Env = u.env
	cmd.Stdout = out
	cmd.Stderr = out
	must(u.t, cmd.Start())
	u.t.Cleanup(func() { _ = cmd.Wait() })
	return out.Name()
}

func testHandlesSubmitGangs(t *testing.T, c *testCluster) {
	c.run("nomad", "namespace", "apply", "gangs")
	c.run("nomad", "acl", "policy", "apply", "gangs", "terraform/policies/tenant.nomad.policy.hcl")
	token := strings.TrimSpace(c.run("nomad", "acl", "token", "create", "-policy", "gangs", "-t", "{{.SecretID}}"))
	c.configOf("gangd-0").reload(`nomad_namespace "gangs" { tenant = "nomads" }`)
	user := nomadUser{new(*c)}
	user.env = append(slices.Clone(c.env), "GANGD_TOKEN_FILE=", "NOMAD_NAMESPACE=gangs", "NOMAD_TOKEN="+token)

	t.Cleanup(func() {
		if t.Failed() {
			gangs, _ := c.tryRun("gangd", "status", "-tenant", "nomads")
			t.Log(gangs)
		}
	})

	user.run("nomad", "job", "run", "-detach", c.writeFile("false-lane.nomad.hcl", falseLane))
	user.awaitAllocStatus("false-lane", "Driver Failure", `lanes run only in the namespace "ml"`)
	user.run("nomad", "job", "stop", "-purge", "-detach", "false-lane")

	user.run("nomad", "job", "run", c.writeFile("sweep.nomad.hcl", dispatchedGang))
	longJob := user.dispatch("16", `{"steps": 1000, "step_ms": 300}`)
	invalid := user.dispatch("many", "{}")
	first, node := user.awaitAllocStatus(longJob, "is running on 16 GPUs")
	user.awaitAllocStatus(invalid, "gangd refused the job: gpus must be a number")

	c.run("nomad", "node", "drain", "-enable", "-no-deadline", "-detach", node)
	user.awaitAllocStatus(longJob, first[:8], "continues without this task")
	c.run("nomad", "node", "drain", "-disable", node)

	// At its default size, the example's video needs more CPU than a cluster gets beside the other tests.
	example := strings.Replace(c.readFile(c.root, "jobspecs/ddim/sea.nomad.hcl"), "params = {\n", "params = {\n"+smallParams, 1)
	user.run("nomad", "job", "run", "-detach", c.writeFile("sea.nomad.hcl", example))
	sea, _ := user.awaitAllocStatus("sea", "at position")
	followed := user.follow(sea)
	user.run("nomad", "job", "stop", "-detach", longJob)
	user.awaitAllocStatus("sea", "succeeded", "= complete")
	c.eventually(waitTimeout, "the followed log has the ranks' output", func() string {
		logs := c.readFile(followed)
		return missingUnless(strings.Contains(logs, "step 30 of 30"), "the log is:\n%s", logs)
	})
	if gangs := c.run("gangd", "status", "-tenant", "nomads"); strings.Count(gangs, "sweep-") != 1 || !strings.Contains(gangs, "cancelled") {
		t.Errorf("want one cancelled gang of the stopped job:\n%s", gangs)
	}
	for _, job := range []string{longJob, invalid, "sweep", "sea"} {
		user.run("nomad", "job", "stop", "-purge", "-detach", job)
	}
}
