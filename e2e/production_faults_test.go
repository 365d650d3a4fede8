package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// testAttributesFailures checks, on one node, that a failure affects only the party at fault.
func testAttributesFailures(t *testing.T, c *testCluster) {
	for _, s := range []struct {
		name string
		run  func(*testCluster)
	}{
		{"full state_dir", (*testCluster).testExcludesFullNode},
		{"S3 down", (*testCluster).testUploadsAfterOutage},
		{"stopped template", (*testCluster).testWaitsForTemplate},
		{"changed rules and a health check", (*testCluster).testReportsChangedRules},
	} {
		t.Run(s.name, func(t *testing.T) {
			c := c.with(t)
			t.Cleanup(c.cancelAll)
			s.run(c)
		})
	}
	c.awaitIdle(laneIdle + waitTimeout)
}

// withoutRetries returns the file of a gang that fails if it is ever charged a retry.
func withoutRetries(name string, gpus int, params string, attributes ...string) string {
	return gangFile(name, shape(gpus, gpus, append(attributes, "infra_retries = 0")...), params)
}

// awaitFindings waits until doctor's report has all the phrases or, if present is false, none.
func (c *testCluster) awaitFindings(present bool, phrases ...string) {
	c.t.Helper()
	c.eventually(2*waitTimeout, fmt.Sprintf("doctor reports %q: %t", phrases, present), func() string {
		out, _ := c.tryRun("gangd", "doctor", "-json")
		out = withoutWarnings(out)
		if !strings.Contains(out, `"findings"`) || slices.ContainsFunc(phrases, func(p string) bool { return strings.Contains(out, p) != present }) {
			time.Sleep(commandPoll)
			return "the output is " + out
		}
		if present {
			c.t.Log(out)
		}
		return ""
	})
}

func (c *testCluster) awaitWaitCode(id gang.ID, code client.WaitCode, phrase string) {
	c.t.Helper()
	c.eventually(2*waitTimeout, fmt.Sprintf("%s waits with %s and %q", id, code, phrase), func() string {
		var s ganginfo.Status
		if err := c.get("/v1/gangs/"+string(id), &s); err != nil || s.Code != code || !strings.Contains(s.Reason, phrase) {
			return fmt.Sprintf("the gang is %s with %q: %s (%s, %v)", s.State, s.Code, s.Reason, s.Why, err)
		}
		return ""
	})
	c.t.Log(c.run("gangd", "explain", string(id)))
}

func (c *testCluster) testUploadsAfterOutage() {
	resumed := c.submit(withoutRetries("resumed", 1, longParams, "checkpoint {}"))
	c.eventually(waitTimeout, "a checkpoint", func() string {
		if len(c.status(resumed).Saved) == 0 {
			return "none is committed"
		}
		return ""
	})
	c.stopS3()
	c.run("nomad", "job", "stop", "-detach", c.status(resumed).Lanes[0].Job)
	id := c.submit(withoutRetries("upload", 1, briefParams, "checkpoint {}"))
	cancelled := c.submit(withoutRetries("cancelled", 1, briefParams))
	c.awaitWaitCode(resumed, client.WaitBlobStore, "download")
	c.awaitWaitCode(id, client.WaitBlobStore, "connection refused")
	c.awaitFindings(true, string(resumed), "the blob store")
	c.awaitWaitCode(cancelled, client.WaitBlobStore, "connection refused")
	c.run("gangd", "cancel", string(cancelled))
	c.awaitState(cancelled, waitTimeout, gang.Cancelled)
	if *everything {
		time.Sleep(2 * time.Minute) // longer than ready_timeout
	}
	c.startS3()
	s := c.awaitState(id, 2*waitTimeout, gang.Succeeded)
	if s.Attempt != 1 || s.Artifact == nil || !slices.Contains(c.objectKeys("artifacts/"+string(id)), s.Artifact.Key) {
		c.t.Errorf("attempt %d stored %+v, want the result of the first", s.Attempt, s.Artifact)
	}
	c.awaitState(resumed, 2*waitTimeout, gang.Running)
	c.run("gangd", "cancel", string(resumed))
	c.awaitFindings(false, "the blob store")
}

// fillStateDir covers a node's state_dir with a full file system. Without the privilege to
// mount, it limits the size of the driver plugin's files instead.
func (c *testCluster) fillStateDir(node string) (free func()) {
	dir := filepath.Join(c.dir, node, "state")
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=4k"); err != nil {
		c.t.Logf("using RLIMIT_FSIZE, because mounting on %s failed: %v", dir, err)
		pid := pids(c.drivers(node))[0]
		var old unix.Rlimit
		must(c.t, unix.Prlimit(pid, unix.RLIMIT_FSIZE, nil, &old))
		must(c.t, unix.Prlimit(pid, unix.RLIMIT_FSIZE, &unix.Rlimit{Max: old.Max}, nil))
		free = func() { _ = unix.Prlimit(pid, unix.RLIMIT_FSIZE, &old, nil) }
		c.t.Cleanup(free)
		return free
	}
	free = func() { _ = unix.Unmount(dir, unix.MNT_DETACH) }
	c.t.Cleanup(free)
	c.eventually(waitTimeout, "the file system is filled", func() string { // retried, because the driver's self-check may be using the only page
		if err := os.WriteFile(filepath.Join(dir, "filler"), make([]byte, 4096), 0o600); err != nil {
			return err.Error()
		}
		return ""
	})
	return free
}

func (c *testCluster) testExcludesFullNode() {
	const node = "client-0"
	c.awaitIdle(laneIdle + waitTimeout) // the mount would hide the files of open lanes
	free := c.fillStateDir(node)
	id := c.submit(withoutRetries("full", 1, briefParams))
	c.awaitFindings(true, node, "cannot write to state_dir")
	c.t.Logf("attempts: %+v", c.awaitState(id, waitTimeout, gang.Queued).Attempts)
	if n := c.node(node); n.State != client.NodeUnhealthy {
		c.t.Errorf("the node is %s, want unhealthy: %s", n.State, n.Why)
	}
	free()
	c.awaitState(id, waitTimeout, gang.Succeeded)
	c.awaitFindings(false, "state_dir")
}

func (c *testCluster) testWaitsForTemplate() {
	c.registerVariant("stoppable", []string{})
	blocker := c.submit(withoutRetries("blocker", 1, longParams))
	id := c.submit(withTemplate("stoppable", withoutRetries("waits", 8, briefParams)))
	c.run("nomad", "job", "stop", "-detach", "stoppable")
	c.run("gangd", "cancel", string(blocker))
	c.awaitWaitCode(id, client.WaitTemplateUnavailable, "stopped")
	c.awaitState(c.submit(withoutRetries("unaffected", 1, briefParams)), waitTimeout, gang.Succeeded)
	c.awaitFindings(true, "template stoppable")
	c.registerVariant("stoppable", []string{})
	c.awaitState(id, waitTimeout, gang.Succeeded)
	c.awaitFindings(false, "stoppable")
}

// extraAgentConfig returns a function that restarts all agents with text appended to their current configuration. The
// original configuration is restored when the test ends.
func (c *testCluster) extraAgentConfig() func(extra string) {
	files, err := filepath.Glob(filepath.Join(c.dir, "gangd-*", "agent.hcl"))
	must(c.t, err)
	original := make(map[string]string)
	for _, file := range files {
		text, err := os.ReadFile(file)
		must(c.t, err)
		original[file] = string(text)
	}
	apply := func(extra string) {
		for _, file := range files {
			must(c.t, os.WriteFile(file, []byte(original[file]+"\n"+extra+"\n"), 0o600))
			c.controlAgent("stop", filepath.Base(filepath.Dir(file)))
		}
		for _, file := range files {
			c.controlAgent("start", filepath.Base(filepath.Dir(file)))
		}
		c.eventually(waitTimeout, "a new leader schedules", func() string {
			var response struct{ Nodes []client.NodeStatus }
			err := c.get("/v1/cluster", &response)
			if err != nil || !slices.ContainsFunc(response.Nodes, func(n client.NodeStatus) bool { return n.State == client.NodeReady }) {
				return fmt.Sprint("no node is ready: ", err)
			}
			return ""
		})
	}
	c.t.Cleanup(func() { apply("") })
	return apply
}

func (c *testCluster) testReportsChangedRules() {
	configure := c.extraAgentConfig()
	configure(`tier "nightly" { priority = 50 }` + "\n" + `health_check { template = "gpu-check" }`)
	c.testHealthCheck()

	// The gang waits because it needs two nodes.
	id := c.submit(gangFile("capped", shape(16, 8, `tenant = "capped"`, `tier = "nightly"`), briefParams))
	configure(`tenant "capped" { max_gpus = 4 }` + "\n" + `tenant "promised" { guaranteed = 1000 }`)
	c.awaitWaitCode(id, client.WaitQuota, "max_gpus = 4")
	c.awaitFindings(true, "max_gpus = 4", "tier nightly", "guaranteed 1000 GPUs")
	c.run("gangd", "cancel", string(id))
	c.awaitFindings(false, "max_gpus", "tier nightly")
}

func (c *testCluster) testHealthCheck() {
	register := func(script string) {
		c.run("nomad", "job", "run", "-var", "script="+script, filepath.Join(c.root, "jobspecs/gpu-check/gpu-check.nomad.hcl"))
	}
	c.awaitFindings(true, "the health check cannot run")
	register("exit 3")
	c.submit(withoutRetries("wrong", 4, smallParams+"steps = 12\nstep_ms = 200\nnan = { rank = 3, step = 4, attempt = 1 }"))
	c.awaitFindings(true, "quarantined", "failed its health check: exit code 3")

	register(`test -n "$GANGD_GPU_UUID"`)
	jobs, _, err := c.nomad.Jobs().PrefixList("gangd-check.")
	must(c.t, err)
	for _, job := range jobs {
		c.run("nomad", "job", "stop", "-detach", "-purge", job.ID)
	}
	c.awaitFindings(false, "quarantined", "health check")
}
