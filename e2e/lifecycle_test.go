package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	nomadapi "github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

var lifecycleScenarios = []scenario{
	{"a killed rank restarts the whole gang", (*testCluster).testKilledRank},
	{"a non-retryable runner error fails the gang with the runner's message", (*testCluster).testRunnerError},
	{"a cancelled gang leaves no process, and the next gang gets its GPUs", (*testCluster).testCancelRunning},
	{"a cancel works in every phase and twice, but not after the end", (*testCluster).testCancelInAnyPhase},
	{"stopping a lane's child job in Nomad requeues its gang", (*testCluster).testStopChildJob},
	{"stopping a lane's pinned parent in Nomad requeues its gang", (*testCluster).testStopParentJob},
	{"a node whose member is not ready in time is avoided", (*testCluster).testAvoidsStalledNode},
}

func pidsOf(ps []process) []int {
	out := make([]int, len(ps))
	for i, p := range ps {
		out[i] = p.pid
	}
	return out
}

// awaitReaped waits until the processes have exited and been reaped.
func (c *testCluster) awaitReaped(ps []process, within time.Duration) {
	c.t.Helper()
	c.eventually(within, "processes end", func() string {
		ps = slices.DeleteFunc(ps, func(p process) bool { return errors.Is(syscall.Kill(p.pid, 0), syscall.ESRCH) })
		if len(ps) > 0 {
			return fmt.Sprintf("processes %v still exist", pidsOf(ps))
		}
		return ""
	})
}

// awaitAllocationsEnded waits until Nomad's servers show none of an attempt's allocations as pending or running.
func (c *testCluster) awaitAllocationsEnded(lanes []client.MemberStatus, within time.Duration) {
	c.t.Helper()
	c.eventually(within, "allocations end", func() string {
		for _, m := range lanes {
			a, _, err := c.nomad.Allocations().Info(m.Allocation, nil)
			if notFound := new(nomadapi.UnexpectedResponseError); errors.As(err, notFound) && notFound.StatusCode() == http.StatusNotFound {
				continue
			}
			must(c.t, err)
			if a.ClientStatus == nomadapi.AllocClientStatusPending || a.ClientStatus == nomadapi.AllocClientStatusRunning {
				return fmt.Sprintf("the allocation of member %d is %s", m.Member, a.ClientStatus)
			}
		}
		return ""
	})
}

// awaitSecondAttempt waits until a gang runs in its second attempt, and requires that it uses new lanes.
func (c *testCluster) awaitSecondAttempt(first ganginfo.Status) ganginfo.Status {
	c.t.Helper()
	var s ganginfo.Status
	c.eventually(waitTimeout, "the gang runs again", func() string {
		s = c.status(first.ID)
		if hasRun(s) && s.Attempt == 2 {
			return ""
		}
		return fmt.Sprintf("the gang is %s (attempt %d): %s%s", s.State, s.Attempt, s.Why, s.Reason)
	})
	for i, m := range s.Lanes {
		if m.Lane == first.Lanes[i].Lane || m.Allocation == first.Lanes[i].Allocation {
			c.t.Errorf("member %d runs in lane %s, allocation %s, as in the first attempt", i, m.Lane, m.Allocation)
		}
	}
	return s
}

func (c *testCluster) testKilledRank() {
	id := c.submit(gangFile("killed", shape(16, 8), pacedParams(300*time.Millisecond)+slowFirstAttempt(2)))
	first := c.awaitFirstStep(id)
	ranks := c.ranks(first)
	ranks[9].kill(c.t)
	killed := time.Now()
	c.awaitReaped(ranks, 5*time.Second)
	c.t.Logf("all ranks were gone %s after one was killed", time.Since(killed).Round(time.Millisecond))
	c.awaitAllocationsEnded(first.Lanes, waitTimeout)
	second := c.awaitSecondAttempt(first)
	c.requireContains(c.run("gangd", "status", string(id)), "rank 9 on "+first.Lanes[1].NodeName, "killed by signal 9", "2 (1 of 3 retries used)")
	if slices.ContainsFunc(second.Members, func(m gang.Member) bool { return m.Node == first.Members[1].Node }) {
		c.t.Errorf("the gang runs again on %v, although its rank failed on %s", second.Members, first.Members[1].Node)
	}
	if s := c.awaitState(id, waitTimeout, gang.Succeeded); s.Attempt != 2 || s.Failures != 1 {
		c.t.Errorf("the gang succeeded in attempt %d after %d failures, want attempt 2 and 1 failure", s.Attempt, s.Failures)
	}
	// The lanes are gone from Nomad, but the record keeps the allocation IDs that lead to their logs.
	attempts := c.status(id).Attempts
	if len(attempts) != 2 || attempts[0].Members[0].Allocation != first.Lanes[1].Allocation {
		c.t.Fatalf("the recorded attempts are %+v, want two, and the killed rank's allocation %s listed first", attempts, first.Lanes[1].Allocation)
	}
	c.requireContains(c.run("gangd", "status", "-verbose", string(id)), attempts[0].Members[0].Allocation[:8])
	c.run("nomad", "alloc", "logs", "-stderr", attempts[0].Members[0].Allocation[:8])
}

// awaitFirstStep waits until a gang is running and has completed a step.
func (c *testCluster) awaitFirstStep(id gang.ID) ganginfo.Status {
	c.t.Helper()
	var s ganginfo.Status
	c.eventually(waitTimeout, fmt.Sprintf("gang %s completes a step", id), func() string {
		s = c.status(id)
		if s.State == gang.Running && s.Progress != nil && s.Progress.Step > 0 {
			return ""
		}
		return fmt.Sprintf("the gang is %s (attempt %d): %s%s", s.State, s.Attempt, s.Why, s.Reason)
	})
	return s
}

func (c *testCluster) testRunnerError() {
	fail := "fail = {\n rank = 3\n step = 2\n class = \"bad_prompt\"\n retryable = false\n message = \"no clip shows a sea without water\"\n}\n"
	id := c.submit(gangFile("failing", shape(16, 8), briefParams+fail))
	var s ganginfo.Status
	c.eventually(waitTimeout, "the gang fails", func() string {
		s = c.status(id)
		if s.State == gang.Failed {
			return ""
		}
		return string(s.State)
	})
	if s.Attempt != 1 || s.Failures != 0 {
		c.t.Errorf("the gang failed in attempt %d with %d failures counted, want attempt 1 and none", s.Attempt, s.Failures)
	}
	const words = "rank 3: bad_prompt: no clip shows a sea without water"
	c.requireContains(strings.Join(strings.Fields(c.run("gangd", "status", string(id))), " "), "State = failed", words)
	c.requireContains(c.requireExit(1, "gangd", "cancel", string(id)), string(gang.Failed))
}

// gpuReleaseTimeout is how long Nomad may take to count an ended allocation's GPUs as free.
const gpuReleaseTimeout = 5 * time.Second

// testCancelRunning cancels a running gang, and measures the time from the response until the last process is reaped.
func (c *testCluster) testCancelRunning() {
	id := c.submit(gangFile("endless", shape(32, 8), for32Ranks(longParams)))
	ranks := c.ranks(c.awaitFirstStep(id))
	if len(ranks) != 32 {
		c.t.Fatalf("%d ranks are running, want 32", len(ranks))
	}
	next := c.submit(gangFile("next", shape(32, 8), for32Ranks(briefParams)))
	c.awaitState(next, time.Second, gang.Queued)
	requested := time.Now()
	response := c.post("/v1/gangs/"+string(id)+"/cancel", "")
	cancelledAt := time.Now()
	must(c.t, response.err)
	c.awaitReaped(ranks, cancelTimeout)
	c.t.Logf("cancel returned %d after %s; all 32 ranks were gone %s after the response", response.status, cancelledAt.Sub(requested).Round(time.Millisecond), time.Since(cancelledAt).Round(time.Millisecond))
	c.awaitState(id, waitTimeout, gang.Cancelled)
	s := c.awaitState(next, waitTimeout, gang.Running, gang.Finishing, gang.Succeeded)
	if waited := s.Times.Decided - cancelledAt.UnixMilli(); s.Attempt != 1 || waited > gpuReleaseTimeout.Milliseconds() {
		c.t.Errorf("attempt %d of the next gang was decided %d ms after the cancel, want attempt 1 within gpuReleaseTimeout", s.Attempt, waited)
	}
	c.t.Logf("the next gang was decided %d ms, and started %d ms after the cancel", s.Times.Decided-cancelledAt.UnixMilli(), s.Times.Started-cancelledAt.UnixMilli())
	c.awaitState(next, waitTimeout, gang.Succeeded)
}

func (c *testCluster) testCancelInAnyPhase() {
	c.registerVariant("loading", []string{"-load", "30s"})
	loading := func(name string) gang.ID {
		return c.submit(withTemplate("loading", gangFile(name, shape(32, 8), for32Ranks(briefParams))))
	}
	requireNeverStarted := func(id gang.ID) {
		c.t.Helper()
		if s := c.awaitState(id, waitTimeout, gang.Cancelled); s.Times.Started != 0 {
			c.t.Errorf("%s was started despite the cancel: %+v", id, s.Times)
		}
	}

	// Cancel before any keeper has started. None may start later.
	early := loading("early")
	c.requireContains(c.run("gangd", "cancel", string(early)), string(early)+" is ")
	requireNeverStarted(early)
	c.awaitIdle(waitTimeout)

	// Cancel while the ranks load, with another gang queued behind.
	id := loading("loading")
	var ranks []process
	c.eventually(readyTimeout, "all ranks load", func() string {
		ranks = c.ranks(c.status(id))
		if len(ranks) == 32 {
			return ""
		}
		return fmt.Sprintf("%d ranks have started", len(ranks))
	})
	waiting := c.submit(gangFile("waiting", shape(32, 8), for32Ranks(briefParams)))
	c.requireContains(c.run("gangd", "cancel", string(waiting)), string(waiting)+" is cancelled")
	if s := c.status(waiting); s.State != gang.Cancelled || s.Attempt != 0 {
		c.t.Errorf("the queued gang is %s after attempt %d, want it cancelled without an attempt", s.State, s.Attempt)
	}
	cancel := "/v1/gangs/" + string(id) + "/cancel"
	if response := c.post(cancel, ""); response.err != nil || response.status != http.StatusAccepted {
		c.t.Errorf("cancel returned %d, want 202: %s, %v", response.status, response.body, response.err)
	}
	cancelledAt := time.Now()
	c.awaitReaped(ranks, cancelTimeout)
	c.t.Logf("cancel while loading: all 32 ranks were gone %s after the response", time.Since(cancelledAt).Round(time.Millisecond))

	// Cancel a second time, and after the gang has ended.
	if response := c.post(cancel, ""); response.err != nil || response.status != http.StatusOK {
		c.t.Errorf("the second cancel returned %d, want 200: %s, %v", response.status, response.body, response.err)
	}
	requireNeverStarted(id)
	c.requireContains(c.run("gangd", "cancel", string(id)), string(id)+" is cancelled")
	done := c.submit(gangFile("done", shape(1, 1), briefParams))
	c.awaitState(done, waitTimeout, gang.Succeeded)
	c.requireContains(c.requireExit(1, "gangd", "cancel", string(done)), string(done), string(gang.Succeeded))
	response := c.post("/v1/gangs/"+string(done)+"/cancel", "")
	if code, _ := c.errorOf(response); response.status != http.StatusConflict || code != client.CodeEnded {
		c.t.Errorf("a cancel after the end returned %d, want 409: %s", response.status, response.body)
	}
}

func (c *testCluster) testStopChildJob() {
	c.stopLane(func(m client.MemberStatus) string {
		children, _, err := c.nomad.Jobs().PrefixList(m.Job + "/")
		must(c.t, err)
		if len(children) != 1 {
			c.t.Fatalf("lane %s has %d child jobs, want 1", m.Lane, len(children))
		}
		return children[0].ID
	})
}

func (c *testCluster) testStopParentJob() {
	c.stopLane(func(m client.MemberStatus) string { return m.Job })
}

// stopLane stops a Nomad job of member 1's lane, as an operator would.
func (c *testCluster) stopLane(job func(client.MemberStatus) string) {
	id := c.submit(gangFile("stopped", shape(16, 8), pacedParams(300*time.Millisecond)+slowFirstAttempt(2)))
	first := c.awaitFirstStep(id)
	ranks := c.ranks(first)
	c.run("nomad", "job", "stop", "-detach", job(first.Lanes[1]))
	stopped := time.Now()
	second := c.awaitSecondAttempt(first)
	c.awaitReaped(ranks, 0)
	c.t.Logf("the gang ran again %d ms after the stop", second.Times.Started-stopped.UnixMilli())
	if second.Failures != 0 || len(second.Avoid) != 0 {
		c.t.Errorf("a stop by an operator counts as %d failures, and the nodes %v are avoided; want none of either", second.Failures, second.Avoid)
	}
	c.requireContains(c.run("gangd", "status", string(id)), fmt.Sprintf("member 1 on %s was stopped through Nomad", first.Lanes[1].NodeName))
	c.awaitState(id, waitTimeout, gang.Succeeded)
}

// testAvoidsStalledNode makes the first rank to start hang before it is ready, and requires that the next attempt
// avoids its node.
func (c *testCluster) testAvoidsStalledNode() {
	stalled := filepath.Join(c.dir, "stalled")
	script := fmt.Sprintf("mkdir %s 2>&- && exec sleep 600; exec %s", stalled, filepath.Join(c.root, ".bin/gangd-ddim"))
	c.registerVariant("stalling", []string{"-c", script}, `default     = "gangd-ddim"`, `default     = "sh"`)
	id := c.submit(withTemplate("stalling", gangFile("stalling", shape(16, 8), briefParams)))
	var bad process
	var first ganginfo.Status
	c.eventually(readyTimeout, "a rank stalls", func() string {
		first = c.status(id)
		ranks := c.ranks(first)
		i := slices.IndexFunc(ranks, func(p process) bool { return p.cmdline == "sleep 600" })
		if i < 0 {
			return fmt.Sprintf("%d ranks run", len(ranks))
		}
		bad = ranks[i]
		return ""
	})
	i := slices.IndexFunc(first.Lanes, func(m client.MemberStatus) bool { return string(m.Lane) == bad.getenv("GANGD_LANE") })
	late := first.Lanes[i]
	var s ganginfo.Status
	c.eventually(2*readyTimeout, "the gang is launched again", func() string {
		s = c.status(id)
		if s.Attempt == 2 {
			return ""
		}
		return string(s.State)
	})
	if !slices.Equal(s.Avoid, []string{late.Node}) || s.Failures != 1 {
		c.t.Errorf("the gang avoids %v after %d failures, want only the stalled node %s after one failure", s.Avoid, s.Failures, late.Node)
	}
	out := c.run("gangd", "status", string(id))
	out = strings.Join(strings.Fields(out), " ") // column widths vary with their content
	c.requireContains(out, fmt.Sprintf("not all members were ready within %s: member %d on %s", readyTimeout, late.Member, late.NodeName), "= "+late.NodeName)
	if strings.Contains(out, fmt.Sprintf("member %d on", 1-late.Member)) {
		c.t.Errorf("a member that was ready is blamed too:\n%s", out)
	}
	s = c.awaitState(id, waitTimeout, gang.Succeeded)
	if s.Attempt != 2 || slices.ContainsFunc(s.Members, func(m gang.Member) bool { return m.Node == late.Node }) {
		c.t.Errorf("the gang succeeded in attempt %d on %v, want attempt 2 without the stalled node", s.Attempt, s.Members)
	}
}
