package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

const containmentPort = 9000

// containment is a cluster with default settings, whose two nodes of 8 GPUs mount a slow file server.
type containment struct {
	*testCluster
	mount *fileServer
}

// TestContainment checks that a fault affects no other tenant. Each case keeps its fault in place
// until the other tenant's gang has succeeded, so none depends on timing.
func TestContainment(t *testing.T) {
	waitInQueue(t)
	mount := startFileServer(t, "--multithreaded", "--write-rate=100")
	cluster := startCluster(t, clusterOptions{basePort: containmentPort, clients: 2, vars: map[string]string{"lane_idle": "5m", "protected": protectedTime.String()}})
	cluster.unprivilegedUser()
	cluster.run("nomad", "job", "run", "jobspecs/custom/custom.nomad.hcl")
	cluster.run("nomad", "job", "run", "jobspecs/jobspec/jobspec.nomad.hcl")
	run := func(name string, test func(containment)) {
		t.Run(name, func(t *testing.T) {
			c := containment{cluster.with(t), mount}
			t.Cleanup(func() {
				mount.resume()
				c.cancelAll()
			})
			test(c)
		})
	}
	run("slow cancel", containment.testSlowCancel)
	run("stuck process", containment.testStuckProcess)
	run("hung mount", containment.testHungMount)
	run("warm lanes", containment.testKeepsWarmLanes)
	run("dead node", containment.testDeadNode)
	run("lost writer", containment.testLostWriter)
	run("diverging programs", containment.testDivergingPrograms)
}

// submitScript submits a shell command of a tenant, on one GPU.
func (c containment) submitScript(tenant, command string, attributes ...string) gang.ID {
	c.t.Helper()
	common := fmt.Sprintf("tenant = %q\ngpus = 1\nargs = [\"-c\", %q]\n", tenant, command)
	return c.submit(scriptGang(tenant, "custom", common+strings.Join(attributes, "\n")))
}

func (c containment) startScript(tenant, command string, attributes ...string) ganginfo.Status {
	c.t.Helper()
	return c.awaitState(c.submitScript(tenant, command, attributes...), waitTimeout, gang.Running)
}

// requireOtherTenantRuns requires that another tenant's gang is placed as soon as it is submitted, and succeeds.
func (c containment) requireOtherTenantRuns(gpus int) {
	c.t.Helper()
	file := scriptGang("bystander", "custom", fmt.Sprintf("tenant = \"bystander\"\ngpus = %d\ngpus_per_node = %[1]d", gpus))
	id := c.submit(file)
	if s := c.status(id); s.State == gang.Queued {
		c.t.Errorf("another tenant's gang waits beside free GPUs: %s", s.Reason)
	}
	if s := c.awaitState(id, waitTimeout, gang.Succeeded); s.OutputWarning != "" {
		c.t.Errorf("another tenant's gang has the warning %q", s.OutputWarning)
	}
}

func (c containment) requireState(id gang.ID, want gang.State) {
	c.t.Helper()
	if s := c.status(id); s.State != want {
		c.t.Fatalf("want %s: %s", want, describeGang(s))
	}
}

// testSlowCancel cancels a job whose SIGTERM handler runs until the test lets it end.
func (c containment) testSlowCancel() {
	done := filepath.Join(c.mount.export, "cleaned-up")
	script := fmt.Sprintf("trap 'until [ -e %s ]; do sleep 0.1; done; exit' TERM; echo ready; while :; do sleep 1 & wait; done", done)
	job := c.writeFile("trial.nomad.hcl", fmt.Sprintf(`job "trial" {
  type = "batch"
  task "trial" {
    driver       = "raw_exec"
    kill_timeout = "30s"
    config {
      command = "/bin/sh"
      args    = ["-c", %q]
    }
    resources {
      device "nvidia/gpu" { count = 1 }
    }
  }
}`, script))
	c.env = append(slices.Clip(c.env), "PATH="+c.bin+":"+os.Getenv("PATH")) // gangd submit runs nomad to parse the job
	printed := strings.Fields(c.run("gangd", "submit", "-detach", job))
	id := gang.ID(printed[len(printed)-1])
	c.eventually(waitTimeout, "the job has set its trap", func() string {
		log, _ := c.tryRun("gangd", "logs", string(id)) // the command fails until the job starts
		return missingUnless(strings.Contains(log, "ready"), "the log is %q", log)
	})

	c.cancel(id)
	c.requireOtherTenantRuns(8)
	c.requireState(id, gang.Stopping)
	must(c.t, os.WriteFile(done, nil, 0o644))
	c.awaitState(id, waitTimeout, gang.Cancelled)
}

// testStuckProcess cancels a gang during a write that the file server has accepted, and which no signal can interrupt.
func (c containment) testStuckProcess() {
	dd := fmt.Sprintf("dd if=/dev/zero of=%s/stuck bs=1000", c.mount.path)
	id := c.startScript("writer", dd).ID
	c.eventually(waitTimeout, "the write has begun", func() string {
		for _, p := range processes() {
			if p.cmdline == dd && inSystemCall(p, unix.SYS_WRITE) {
				return ""
			}
		}
		return "no dd is writing"
	})

	c.cancel(id)
	c.mount.hang()
	c.requireOtherTenantRuns(8)
	if held := c.gpusHeldBy(id); held != 1 {
		c.t.Errorf("the stuck gang holds %d GPUs, want 1", held)
	}
	c.mount.resume()
	c.awaitState(id, waitTimeout, gang.Cancelled)
}

func inSystemCall(p process, number int) bool {
	call, _ := os.ReadFile(fmt.Sprintf("/proc/%d/syscall", p.pid)) // empty if the process has exited
	return strings.HasPrefix(string(call), fmt.Sprint(number, " "))
}

func (c containment) gpusHeldBy(id gang.ID) (held int) {
	for _, n := range c.nodes() {
		for _, g := range n.GPUs {
			if g.Gang == string(id) {
				held++
			}
		}
	}
	return held
}

// testHungMount stops the file server while one tenant cancels its trials, as early stopping does.
func (c containment) testHungMount() {
	var trials []gang.ID
	for range 3 {
		trials = append(trials, c.startScript("sweep", "sleep 600").ID)
	}
	c.mount.hang()
	user := c.startScript("user", "touch "+c.mount.path+"/result").ID
	starter := c.submitScript("starter", "true", "infra_retries = 0", fmt.Sprintf("work_dir = %q", c.mount.path))
	for _, id := range trials {
		c.cancel(id)
		c.requireOtherTenantRuns(1)
		c.awaitState(id, waitTimeout, gang.Cancelled)
	}
	c.eventually(waitTimeout, "doctor names the mount", func() string {
		out, _ := c.doctor() // doctor fails if it finds a problem
		return missingUnless(strings.Contains(out, "mount "+c.mount.path+": it does not respond on client-0, client-1"), "the output is %s", out)
	})
	c.requireState(user, gang.Running)
	c.eventually(waitTimeout, "a start in the mount is retried", func() string {
		s := c.status(starter)
		return missingUnless(s.Attempt > 1, "%s", describeGang(s))
	})

	c.mount.resume()
	c.awaitState(user, waitTimeout, gang.Succeeded)
	c.awaitState(starter, waitTimeout, gang.Succeeded)
	c.eventually(waitTimeout, "doctor no longer names the mount", func() string {
		out, _ := c.doctor()
		return missingUnless(!strings.Contains(out, c.mount.path), "the output is %s", out)
	})
}

func (c containment) testKeepsWarmLanes() {
	render := func(tier, params string) gang.ID {
		return c.submit(gangFile(tier, shape(16, 8, fmt.Sprintf("tier = %q", tier)), params))
	}
	requireWarm := func(after string, earlier, later ganginfo.Status) {
		for _, m := range later.Members {
			if m.Lane != earlier.Members[0].Lane && m.Lane != earlier.Members[1].Lane {
				c.t.Errorf("after %s, the next gang opened lane %s instead of using %v", after, m.Lane, earlier.Members)
			}
		}
	}
	background := c.awaitFirstStep(render("background", longParams))
	c.awaitPreemptible(background.ID)
	preemptor := c.awaitFirstStep(render("interactive", longParams))
	requireWarm("a preemption", background, preemptor)

	c.cancel(background.ID)
	c.cancel(preemptor.ID)
	c.awaitState(preemptor.ID, waitTimeout, gang.Cancelled)
	requireWarm("a cancel", preemptor, c.awaitState(render("production", briefParams), waitTimeout, gang.Succeeded))
}

// firstAttemptWaits runs until it is stopped, and succeeds immediately when it is restarted.
const firstAttemptWaits = `[ "$GANGD_ATTEMPT" != 1 ] || sleep 600`

const (
	victimNode = "client-0"
	// shortLostAfter only serves to shorten the test by two minutes.
	shortLostAfter = `lost_after = "5s"`
)

// onVictimNode calls start while only victimNode is eligible.
func (c containment) onVictimNode(start func()) {
	spare := c.nomadNode("client-1").ID
	c.run("nomad", "node", "eligibility", "-disable", spare)
	c.eventually(waitTimeout, "client-1 is ineligible", func() string { return missingUnless(c.notReadyReason("client-1") != "", "the node is still ready") })
	start()
	c.run("nomad", "node", "eligibility", "-enable", spare)
	c.eventually(waitTimeout, "client-1 is ready", func() string { return c.notReadyReason("client-1") })
}

func (c containment) testDeadNode() {
	var training, cancelled, sweep gang.ID
	c.onVictimNode(func() {
		training = c.startScript("train", firstAttemptWaits, shortLostAfter, "checkpoint {}").ID
		cancelled = c.startScript("alice", "sleep 600").ID
		sweep = c.submitScript("sweep", `[ "$GANGD_ARRAY_INDEX" -ge 2 ] || `+firstAttemptWaits, shortLostAfter, `array = "0-3%2"`)
		for _, element := range c.elements(sweep)[:2] {
			c.awaitState(element.ID, waitTimeout, gang.Running)
		}
	})
	c.powerOff(victimNode)
	defer c.powerOn(victimNode)

	c.cancel(cancelled)
	c.awaitState(cancelled, waitTimeout, gang.Cancelled)
	c.requireOtherTenantRuns(1)
	if s := c.awaitState(training, waitTimeout, gang.Succeeded); s.Attempt != 2 || s.OutputWarning != "" {
		c.t.Errorf("want a second attempt without a warning, got %q: %s", s.OutputWarning, describeGang(s))
	}
	for _, element := range c.elements(sweep) {
		c.awaitState(element.ID, waitTimeout, gang.Succeeded)
	}
	// Scripts that were written for release 0.4 may still run these commands, so they must succeed.
	c.run("gangd", "release", "-force", string(cancelled))
	c.run("gangd", "release", "-force", string(sweep))
}

func (c containment) elements(array gang.ID) []ganginfo.Status {
	var response struct{ Gangs []ganginfo.Status }
	c.getFromLeader("/v1/arrays/"+string(array), &response)
	return response.Gangs
}

// testLostWriter loses the node of a gang whose tier has an unlimited lost_writer_wait. The gang must stay queued
// until the node returns, which it does with a different GPU board.
func (c containment) testLostWriter() {
	c.configOf("gangd-0").reload("tier \"careful\" {\npriority = 250\nlost_writer_wait = \"unlimited\"\n}")
	var id gang.ID
	c.onVictimNode(func() { id = c.startScript("writer", firstAttemptWaits, shortLostAfter, `tier = "careful"`).ID })
	c.powerOff(victimNode)
	c.eventually(waitTimeout, "the gang waits for its node", func() string {
		s := c.status(id)
		return missingUnless(s.Code == client.WaitHeld && strings.Contains(s.Reason, victimNode), "%s", describeGang(s))
	})
	c.requireOtherTenantRuns(8)
	c.requireState(id, gang.Queued)

	config := filepath.Join(c.dir, victimNode, "agent.hcl")
	newBoard := mockNodeSetting.ReplaceAllString(c.readFile(config), "${0}new-")
	must(c.t, os.WriteFile(config, []byte(newBoard), 0o600))
	c.powerOn(victimNode)
	c.awaitState(id, waitTimeout, gang.Succeeded)
}

var mockNodeSetting = regexp.MustCompile(`mock_node *= "`)

func (c containment) testDivergingPrograms() {
	diverging := func(name, attributes string, attempt int) gang.ID {
		nan := fmt.Sprintf("steps = 6\nstep_ms = 100\nnan = { rank = 1, step = 2, attempt = %d }\n", attempt)
		return c.submit(gangFile(name, attributes+"\ntenant = \"alice\"", smallParams+nan))
	}
	requireQuarantined := func(limit int) {
		var quarantine client.Quarantine
		c.getFromLeader("/v1/quarantine", &quarantine)
		if len(quarantine.GPUs) > limit {
			c.t.Errorf("want at most %d GPUs in quarantine, got %+v", limit, quarantine.GPUs)
		}
	}
	// This gang needs all GPUs. If one were quarantined, the gang could not run again to show that its program causes
	// the failures.
	c.awaitState(diverging("wide", shape(16, 8), 0), 2*waitTimeout, gang.Failed)
	requireQuarantined(0)

	for _, trial := range c.elements(diverging("sweep", shape(2, 2, `array = "0-7"`), 1)) {
		c.awaitState(trial.ID, 2*waitTimeout, gang.Succeeded)
	}
	requireQuarantined(2)
	c.requireOtherTenantRuns(2)
}
