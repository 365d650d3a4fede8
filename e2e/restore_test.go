package e2e

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// TestRestore loses the records of running gangs, first in part and then entirely. Their ranks keep running until the
// operator follows gangd doctor's advice.
func TestRestore(t *testing.T) {
	waitInQueue(t)
	c := startCluster(t, clusterOptions{basePort: 9600, clients: 2, agents: 2})
	snapshot := filepath.Join(c.t.TempDir(), "backup.snap")
	old := c.awaitState(c.submit(gangFile("old", shape(8, 8), longParams)), waitTimeout, gang.Running)
	c.run("consul", "snapshot", "save", snapshot)
	submitNewer := func() gang.ID { // submits with the same idempotency key each time, as a handle does
		var accepted struct{ Gangs []ganginfo.Status }
		request := `{"name": "newer", "template": "ddim", "gpus": 8, "gpus_per_node": 8, "params": {"frames": 8, "clips": 2, "width": 64, "height": 64, "prompt": "a boat", "steps": 1000, "step_ms": 300}}`
		c.eventually(waitTimeout, "the leader accepts the gang", func() string { // a new leader reconciles first
			err := user{testCluster: c}.callOnce("POST", "/v1/gangs", "newer", []byte(request), &accepted)
			return missingUnless(err == nil, "%v", err)
		})
		return accepted.Gangs[0].ID
	}
	newer := c.awaitState(submitNewer(), waitTimeout, gang.Running)
	requireRanks := func(s ganginfo.Status, want int) {
		c.t.Helper()
		c.eventually(waitTimeout, "the ranks of "+string(s.ID), func() string {
			return missingUnless(len(c.ranks(s)) == want, "%d ranks run, want %d", len(c.ranks(s)), want)
		})
	}
	const waiting = "no records under consul.prefix, but"

	c.run("consul", "kv", "delete", "-recurse", "gangd/")
	c.awaitFindings(true, waiting)
	c.run("consul", "snapshot", "restore", snapshot)
	c.awaitFindings(true, "runs gang "+string(newer.ID))
	requireRanks(newer, 8)
	again := submitNewer()
	c.eventually(waitTimeout, "the resubmitted gang waits for the unrecorded attempt", func() string {
		s := c.status(again)
		return missingUnless(strings.Contains(s.Reason, "no record"), "%s", describeGang(s))
	})
	c.requireDoctorFixes(1)
	requireRanks(newer, 0)
	c.awaitState(again, waitTimeout, gang.Running)
	c.cancel(again)
	requireRanks(old, 8)
	c.awaitState(c.submit(gangFile("next", shape(8, 8), briefParams)), waitTimeout, gang.Succeeded)
	if s := c.status(old.ID); s.State != gang.Running || s.Attempt != 1 {
		c.t.Errorf("the recorded gang is %s in attempt %d: %s", s.State, s.Attempt, s.Why)
	}

	c.run("consul", "kv", "delete", "-recurse", "gangd/")
	var command []string
	c.eventually(2*waitTimeout, "doctor advises a command", func() string {
		advice, _ := c.tryRun("gangd", "doctor")
		command = regexp.MustCompile(waiting + ".*`(nomad job status[^`]*)`").FindStringSubmatch(advice)
		return missingUnless(command != nil, "the output is %s", advice)
	})
	requireRanks(old, 8)
	stop := exec.Command("sh", "-c", `PATH="$0:$PATH"; `+command[1], c.bin)
	stop.Env = c.env
	if out, err := stop.CombinedOutput(); err != nil {
		c.t.Fatalf("%s: %v\n%s", command[1], err, out)
	}
	requireRanks(old, 0)
	c.eventually(waitTimeout, "the agent leads", func() string {
		out, err := c.tryRun("gangd", "nodes")
		return missingUnless(err == nil && strings.Count(out, "ready") == 2, "%s", out)
	})
	c.awaitState(c.submit(gangFile("fresh", shape(16, 8), briefParams)), waitTimeout, gang.Succeeded)
}
