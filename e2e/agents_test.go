package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	nomadapi "github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// disturbanceSubtests returns the subtests that run gangs on four nodes in two leaves while agents, plugins, GPUs and
// nodes fail and recover. Each subtest starts and ends with an idle cluster.
func disturbanceSubtests() []subtest {
	var want referenceVideo // rendered by the first subtest that runs
	withReference := func(name string, run func(*testCluster, *testing.T, referenceVideo)) subtest {
		return subtest{name: name, run: func(t *testing.T, c *testCluster) {
			t.Cleanup(c.cancelAll)
			if want.sha256 == "" {
				c.run("nomad", "job", "run", c.loadingTemplate())
				want = c.renderReference()
			}
			run(c, t, want)
		}}
	}
	return []subtest{
		withReference("nomad lists the driver and the GPUs", (*testCluster).testNomadListsDriverAndGPUs),
		withReference("a gang outlives Nomad's agent and the driver plugin", (*testCluster).testSurvivesAgentRestarts),
		withReference("gangd restarts and continues", (*testCluster).testSurvivesGangdRestart),
		withReference("GPUs break and recover", (*testCluster).testGPUFaults),
		withReference("a node dies and restarts", (*testCluster).testSurvivesNodeDeath),
	}
}

// referenceVideo is the result of an undisturbed run. It depends neither on faults nor on the duration of a step.
type referenceVideo struct {
	sha256 string
	// slowdown is how many times slower this machine is than an idle one.
	slowdown float64
}

// referenceGang returns a gang file that renders the reference video on 16 GPUs in one leaf.
func referenceGang(name string, step time.Duration, params ...string) string {
	return gangFile(name, "  gpus = 16\n  gpus_per_node = 8\n  topology {\n    require = \"leaf\"\n  }",
		fmt.Sprintf("    seed = 11\n    steps = 60\n    step_ms = %d\n    frames = 16\n    width = 64\n    height = 64\n    clips = 2", step.Milliseconds())+strings.Join(params, ""))
}

// renderReference renders the reference video without any fault.
func (c *testCluster) renderReference() referenceVideo {
	c.t.Helper()
	s := c.awaitState(c.submit(referenceGang("undisturbed", 0)), time.Minute, gang.Succeeded)
	c.awaitIdle(time.Minute)
	launch := time.Duration(s.Times.Started-s.Accepted) * time.Millisecond
	video := referenceVideo{s.Artifact.SHA256, min(max(1, launch.Seconds()/1.5), 4)}
	c.t.Logf("the undisturbed gang started within %s: steps last %.1f times as long as planned", launch.Round(10*time.Millisecond), video.slowdown)
	return video
}

// gangFile returns a gang file that renders the video in 60 steps, whose duration is scaled by the slowdown.
func (v referenceVideo) gangFile(name string, step time.Duration, params ...string) string {
	return referenceGang(name, time.Duration(v.slowdown*float64(step)), params...)
}

func (c *testCluster) testNomadListsDriverAndGPUs(t *testing.T, _ referenceVideo) {
	c = c.with(t)
	out := c.run("nomad", "node", "status", "-verbose", c.nomadNode("client-0").ID)
	if !regexp.MustCompile(`(?m)^gang +true +true +Healthy `).MatchString(out) {
		t.Error("the driver gang is not listed as detected and healthy")
	}
	for _, g := range c.node("client-0").GPUs {
		if !strings.Contains(out, "gangd/gpu/"+g.UUID) {
			t.Errorf("GPU %s is not listed", g.UUID)
		}
	}
	if t.Failed() {
		t.Log(out)
	}
}

// disturbance is a fault on a node that must not affect a gang running there.
type disturbance struct {
	name    string
	disturb func(c *testCluster, node string)
}

// testSurvivesAgentRestarts restarts Nomad agents and driver plugins under two gangs at a time, one in each leaf.
func (c *testCluster) testSurvivesAgentRestarts(t *testing.T, want referenceVideo) {
	stop := disturbance{"agent stopped and started", func(c *testCluster, node string) {
		c.controlAgent("stop", node)
		c.controlAgent("start", node)
	}}
	kill := disturbance{"agent killed and started", func(c *testCluster, node string) {
		c.controlAgent("kill", node)
		c.controlAgent("start", node)
	}}
	killDriver := disturbance{"driver plugin killed", (*testCluster).killDriver}
	replaceDriver := disturbance{"driver plugin replaced", (*testCluster).replaceDriver}
	for _, pair := range sample(1, [][]disturbance{{kill, replaceDriver}, {stop, killDriver}}) {
		t.Run("two disturbances in parallel", func(t *testing.T) {
			for _, d := range pair {
				t.Run(d.name, func(t *testing.T) {
					t.Parallel()
					c.with(t).requireSurvives(d, want)
				})
			}
		})
		c.with(t).awaitIdle(15 * time.Second)
	}
}

// requireSurvives runs a gang and disturbs the node of its member 1. It checks that the gang continues, and that its
// log and events stay readable.
func (c *testCluster) requireSurvives(d disturbance, want referenceVideo) {
	id := c.submit(want.gangFile("disturbed", 400*time.Millisecond))
	before := c.awaitProgress(id)
	ranks := c.ranks(before)
	node := before.Lanes[1].NodeName
	began := time.Now()
	d.disturb(c, node)
	c.eventually(waitTimeout, node+" is ready again", func() string { return c.notReadyReason(node) })
	c.t.Logf("agent and driver of %s were back after %s", node, time.Since(began).Round(10*time.Millisecond))
	c.requireSameRanks(before, ranks)
	c.requireLogsAndEvents(id)
	c.requireReferenceVideo(id, 1, want)
}

// requireReferenceVideo waits for a gang to succeed, and checks that it produced the reference video in the given attempt.
func (c *testCluster) requireReferenceVideo(id gang.ID, attempt int, want referenceVideo) {
	c.t.Helper()
	if s := c.awaitState(id, 2*time.Minute, gang.Succeeded); s.Attempt != attempt || s.Artifact.SHA256 != want.sha256 {
		c.t.Errorf("attempt %d produced the video %s, want %s as in the undisturbed run (%s)", s.Attempt, s.Artifact.SHA256, want.sha256, s.Why)
	}
}

// awaitProgress waits until a gang has completed its first few steps.
func (c *testCluster) awaitProgress(id gang.ID) ganginfo.Status {
	c.t.Helper()
	c.awaitState(id, time.Minute, gang.Running)
	var s ganginfo.Status
	c.eventually(time.Minute, fmt.Sprintf("gang %s completes three steps", id), func() string {
		s = c.status(id)
		if s.State != gang.Running {
			c.t.Fatalf("gang %s is %s at attempt %d: %s", id, s.State, s.Attempt, s.Why)
		}
		if s.Progress.Step < 3 {
			return fmt.Sprintf("progress %+v", *s.Progress)
		}
		return ""
	})
	return s
}

// requireSameRanks checks that the ranks of a placement are still the same processes.
func (c *testCluster) requireSameRanks(s ganginfo.Status, ranks []process) {
	c.t.Helper()
	if before, after := pids(ranks), pids(c.ranks(s)); len(before) != s.GPUs || !slices.Equal(before, after) {
		c.t.Errorf("the ranks of gang %s changed from processes %v to %v", s.ID, before, after)
	}
}

func pids(ps []process) []int {
	var out []int
	for _, p := range ps {
		out = append(out, p.pid)
	}
	return out
}

// notReadyReason returns why Nomad or gangd considers a node or its driver plugin not ready, or "" if both are ready.
func (c *testCluster) notReadyReason(name string) string {
	c.t.Helper()
	n := c.nomadNode(name)
	if driver := n.Drivers["gang"]; n.Status != nomadapi.NodeStatusReady || driver == nil || !driver.Healthy {
		return fmt.Sprintf("the node's status in Nomad is %s, and its driver is %+v", n.Status, driver)
	}
	if n := c.node(name); n.State != "ready" {
		return fmt.Sprintf("the node's state in gangd is %s: %s", n.State, n.Why)
	}
	return ""
}

// node returns gangd's status of a node. nomadNode returns Nomad's.
func (c *testCluster) node(name string) client.NodeStatus {
	c.t.Helper()
	for _, n := range c.nodes() {
		if n.Name == name {
			return n
		}
	}
	c.t.Fatalf("gangd does not know %s", name)
	return client.NodeStatus{}
}

func (c *testCluster) nomadNode(name string) *nomadapi.Node {
	c.t.Helper()
	stubs, _, err := c.nomad.Nodes().List(nil)
	must(c.t, err)
	for _, stub := range stubs {
		if stub.Name == name {
			n, _, err := c.nomad.Nodes().Info(stub.ID, nil)
			must(c.t, err)
			return n
		}
	}
	c.t.Fatalf("Nomad does not know %s", name)
	return nil
}

var loggedStep = regexp.MustCompile(`(?m)^rank (\d+) \| .* step (\d+) of \d+$`)

// requireLogsAndEvents checks that new output from the ranks of member 1 reaches Nomad's log, and that the task
// events describe the lane's history.
func (c *testCluster) requireLogsAndEvents(id gang.ID) {
	c.t.Helper()
	s := c.status(id)
	if s.State != gang.Running {
		c.t.Fatalf("gang %s is %s already, attempt %d: %s", id, s.State, s.Attempt, s.Why)
	}
	member := s.Lanes[1]
	currentStep := s.Progress.Step
	c.eventually(waitTimeout, fmt.Sprintf("the log has output from each rank of member 1 after step %d", currentStep), func() string {
		out, err := c.tryRun("nomad", "alloc", "logs", "-stderr", member.Allocation)
		if err != nil {
			return err.Error()
		}
		output := make(map[string]bool)
		for _, m := range loggedStep.FindAllStringSubmatch(out, -1) {
			if step, _ := strconv.Atoi(m[2]); step > currentStep {
				output[m[1]] = true
			}
		}
		if len(output) < len(member.GPUs) {
			return fmt.Sprintf("found output from ranks %v, want %d ranks; the log is\n%s", output, len(member.GPUs), out)
		}
		return ""
	})
	out := c.run("nomad", "alloc", "status", member.Allocation)
	for _, event := range []string{
		fmt.Sprintf("Admitted by gangd (lane %s)", member.Lane),
		"Runner ready: 8 ranks in ",
		fmt.Sprintf("Gang %s attempt 1 started (member 1, ranks 8-15)", id),
	} {
		if !strings.Contains(out, event) {
			c.t.Errorf("the task's events lack %q:\n%s", event, out)
		}
	}
}

// killDriver kills a node's driver plugin, and waits until the Nomad agent has started another.
func (c *testCluster) killDriver(node string) {
	c.t.Helper()
	old := c.drivers(node)
	for _, p := range old {
		p.kill(c.t)
	}
	c.awaitNewDriver(node, old)
}

// replaceDriver replaces the driver plugin's binary, as an upgrade does, and restarts the Nomad agent to load it.
func (c *testCluster) replaceDriver(node string) {
	c.t.Helper()
	name := filepath.Join(c.dir, "plugins", "gangd-driver")
	staged := filepath.Join(c.dir, "gangd-driver.new")
	program, err := os.ReadFile(name)
	must(c.t, err)
	program = append(program, "another build"...) // changes the file, but not its behavior
	must(c.t, os.WriteFile(staged, program, 0o755))
	must(c.t, os.Rename(staged, name))
	old := c.drivers(node)
	c.controlAgent("stop", node)
	c.controlAgent("start", node)
	runningProgram, err := os.ReadFile(fmt.Sprintf("/proc/%d/exe", c.awaitNewDriver(node, old).pid))
	must(c.t, err)
	if !bytes.Equal(runningProgram, program) {
		c.t.Error("the running driver plugin is not the new binary")
	}
}

// awaitNewDriver waits for a driver plugin process that is not in old.
func (c *testCluster) awaitNewDriver(node string, old []process) (found process) {
	c.t.Helper()
	c.eventually(waitTimeout, node+" has a new driver plugin", func() string {
		for _, p := range c.drivers(node) {
			if !slices.Contains(pids(old), p.pid) {
				found = p
				return ""
			}
		}
		return fmt.Sprintf("found only the old processes %v", pids(old))
	})
	return found
}

// drivers lists the processes of a node's driver plugin. There are several only while the plugin of a killed agent is
// still running.
func (c *testCluster) drivers(node string) []process {
	return slices.DeleteFunc(c.processesOf(node), func(p process) bool {
		return p.cmdline != filepath.Join(c.dir, "plugins", "gangd-driver")
	})
}

// processesOf lists the processes of a simulated node: the agent, plugins, Nomad's task helpers, keepers and ranks.
func (c *testCluster) processesOf(node string) []process {
	dir := filepath.Join(c.dir, node) + "/"
	return slices.DeleteFunc(processes(), func(p process) bool {
		cwd, _ := os.Readlink(fmt.Sprintf("/proc/%d/cwd", p.pid))
		return !strings.HasPrefix(cwd+"/", dir) && !strings.Contains(p.cmdline, dir) && !strings.Contains(p.getenv("GANGD_RUNNER_SOCKET"), dir)
	})
}

// testSurvivesNodeDeath kills all processes on a node of a running gang. It restarts the node after Nomad has noticed
// the failure. With -everything, a second case restarts the node before that.
func (c *testCluster) testSurvivesNodeDeath(t *testing.T, want referenceVideo) {
	for _, d := range sample(1, []struct {
		name  string
		until []string // the node is restarted once Nomad reports one of these statuses
	}{
		// Nomad reports disconnected while any lane on the node has the desired status run, even a finished one.
		{"restart after Nomad has noticed", []string{nomadapi.NodeStatusDown, nomadapi.NodeStatusDisconnected}},
		{"restart before Nomad has noticed", []string{nomadapi.NodeStatusReady}},
	}) {
		t.Run(d.name, func(t *testing.T) {
			c := c.with(t)
			id := c.submit(want.gangFile("bereft", 100*time.Millisecond, slowFirstAttempt(30)))
			before := c.awaitProgress(id)
			dead := before.Lanes[1]
			began := time.Now()
			c.killNode(dead.NodeName)
			again := c.awaitRestartElsewhere(id, dead)
			t.Logf("%s died; attempt 2 was decided %s and had started %s later", dead.NodeName,
				time.UnixMilli(again.Times.Decided).Sub(began).Round(10*time.Millisecond), time.UnixMilli(again.Times.Started).Sub(began).Round(10*time.Millisecond))
			c.eventually(waitTimeout, dead.NodeName+" is "+strings.Join(d.until, " or "), func() string {
				c.requireNoStrayRank(dead)
				if status := c.nomadNode(dead.NodeName).Status; !slices.Contains(d.until, status) {
					return "the node's status in Nomad is " + status
				}
				return c.describeDesiredAllocation(dead)
			})
			c.controlAgent("start", dead.NodeName)
			c.eventually(waitTimeout, dead.NodeName+" is back", func() string {
				c.requireNoStrayRank(dead)
				return c.notReadyReason(dead.NodeName)
			})
			c.requireReferenceVideo(id, 2, want)
			c.awaitIdle(time.Minute)
			c.awaitNoAllocation(dead)
		})
	}
}

// describeDesiredAllocation describes an allocation of the lane that Nomad would keep running when its node returns.
// It returns "" if there is none.
func (c *testCluster) describeDesiredAllocation(lane client.MemberStatus) string {
	c.t.Helper()
	allocations, _, err := c.nomad.Nodes().Allocations(lane.Node, nil)
	must(c.t, err)
	for _, a := range allocations {
		if strings.HasPrefix(a.JobID, lane.Job) && !a.ServerTerminalStatus() && !a.ClientTerminalStatus() {
			return fmt.Sprintf("allocation %s of the lost lane is %s, desired %s", a.ID, a.ClientStatus, a.DesiredStatus)
		}
	}
	return ""
}

// killNode kills all processes of a node, starting with the agent.
func (c *testCluster) killNode(node string) {
	c.t.Helper()
	c.controlAgent("kill", node)
	c.eventually(waitTimeout, "all processes of "+node+" have exited", func() string {
		left := c.processesOf(node)
		for _, p := range left {
			if err := syscall.Kill(p.pid, syscall.SIGKILL); !errors.Is(err, syscall.ESRCH) {
				must(c.t, err)
			}
		}
		if len(left) > 0 {
			return fmt.Sprintf("%d processes are still running", len(left))
		}
		return ""
	})
}

// awaitRestartElsewhere waits for attempt 2, which must not use the dead node. The attempt must be placed as soon as
// the dead member's peers fail, long before lost_after. The benchmarks measure its start time.
func (c *testCluster) awaitRestartElsewhere(id gang.ID, dead client.MemberStatus) ganginfo.Status {
	c.t.Helper()
	var s ganginfo.Status
	died := time.Now()
	c.eventually(waitTimeout, fmt.Sprintf("gang %s starts elsewhere", id), func() string {
		c.requireNoStrayRank(dead)
		s = c.status(id)
		if !hasRun(s) || s.Attempt == 1 {
			return fmt.Sprintf("the gang is %s (attempt %d): %s%s", s.State, s.Attempt, s.Why, s.Reason)
		}
		return ""
	})
	if placed := time.UnixMilli(s.Times.Decided).Sub(died); placed > 15*time.Second {
		c.t.Errorf("attempt %d was placed %s after the node died", s.Attempt, placed)
	}
	for _, m := range s.Members {
		if m.Node == dead.Node {
			c.t.Errorf("attempt %d has a member on the dead node %s", s.Attempt, dead.NodeName)
		}
	}
	return s
}

// requireNoStrayRank checks that no rank of the dead member is running.
func (c *testCluster) requireNoStrayRank(dead client.MemberStatus) {
	c.t.Helper()
	for _, p := range c.allRanks() {
		if p.getenv("GANGD_LANE") == string(dead.Lane) {
			c.t.Fatalf("a stray rank of lane %s started on %s: process %d", dead.Lane, dead.NodeName, p.pid)
		}
	}
}

// awaitNoAllocation waits until all allocations of the dead member are terminal in Nomad. A lost allocation is
// stopped once its agent returns.
func (c *testCluster) awaitNoAllocation(dead client.MemberStatus) {
	c.t.Helper()
	c.eventually(time.Minute, "no allocation of lane "+string(dead.Lane)+" is running", func() string {
		c.requireNoStrayRank(dead)
		allocations, _, err := c.nomad.Nodes().Allocations(dead.Node, nil)
		must(c.t, err)
		for _, a := range allocations {
			if strings.HasPrefix(a.JobID, dead.Job) && !a.ClientTerminalStatus() {
				return fmt.Sprintf("%s is %s, desired %s", a.ID, a.ClientStatus, a.DesiredStatus)
			}
		}
		return ""
	})
}
