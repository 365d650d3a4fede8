package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

func init() {
	pytorchSubtests = append(pytorchSubtests, subtest{name: "pause and retention", run: testPauseAndRetention})
}

// testPauseAndRetention tests retained checkpoints, while another gang's runner pauses for 45 s.
func testPauseAndRetention(t *testing.T, c *testCluster) {
	const timeout = 3 * time.Minute
	t.Cleanup(c.cancelAll)
	c.registerVariant("pausing", []string{"PYTHONPATH=" + c.gangrunSources(), torchPython(t), "-B", filepath.Join(c.root, "e2e/testdata/pausing_runner.py")},
		"var.command", `"/usr/bin/env"`)
	for _, tenant := range []string{"owner", "stranger"} {
		c.run("gangd", "token", "create", "-tenant", tenant, "-out", filepath.Join(c.dir, tenant))
	}
	submit := func(file string) gang.ID {
		out, err := c.runWithToken("owner", "submit", "-detach", file)
		must(t, err)
		return gang.ID(strings.TrimSpace(out))
	}
	paused := submit(c.pausingGang("paused", 1, 45*time.Second, "checkpoint {}"))

	// These gangs can finish only by resuming, which skips the pause.
	failed := c.awaitState(submit(c.pausingGang("limited", 2, time.Hour, "max_run = \"20s\"\ncheckpoint {}")), timeout, gang.Failed)
	if len(failed.Saved) == 0 || failed.RetainedUntil != 0 {
		t.Fatalf("after max_run: checkpoints %v retained until %d (%s), want checkpoints without an expiry", failed.Saved, failed.RetainedUntil, failed.Why)
	}
	resume := c.pausingGang("resumed", 2, time.Hour, fmt.Sprintf("checkpoint { resume_from = %q }", failed.ID))
	if out, err := c.runWithToken("stranger", "submit", "-detach", resume); err == nil || !strings.Contains(out, "resume_from") {
		t.Errorf("resume by another tenant: got %v, want a refusal of resume_from\n%s", err, out)
	}
	resumed := c.awaitState(submit(resume), timeout, gang.Succeeded)

	shards, err := filepath.Glob(filepath.Join(c.dir, "../blob/checkpoints", string(failed.ID), "*/*.state"))
	must(t, err)
	for _, shard := range shards {
		must(t, os.Truncate(shard, 1))
	}
	refused := c.awaitState(submit(resume), timeout, gang.Failed)
	if refused.Attempt != len(failed.Saved)+1 || refused.Failures != 0 { // the last attempt finds no checkpoint left
		t.Errorf("%d damaged checkpoints took %d attempts and %d retries, want one attempt more than checkpoints, and no retry", len(failed.Saved), refused.Attempt, refused.Failures)
	}
	out, err := c.runWithToken("owner", "explain", string(refused.ID))
	if err != nil || refused.CheckpointError == "" || !strings.Contains(out, refused.CheckpointError) {
		t.Errorf("explain lacks the checkpoint error %q: %v", refused.CheckpointError, err)
	}
	t.Log(out)

	undisturbed := c.awaitState(paused, timeout, gang.Succeeded)
	if undisturbed.Attempt != 1 {
		t.Errorf("a 45 s pause ended an attempt: %+v", undisturbed.Attempts)
	}
	if resumed.Artifact.SHA256 != undisturbed.Artifact.SHA256 {
		t.Error("the resumed gang's weights differ from those of an undisturbed run")
	}
}

// pausingGang writes a gang file for testdata/pausing_runner.py and returns its path.
func (c *testCluster) pausingGang(name string, nodes int, pause time.Duration, attributes string) string {
	return c.writeFile(name+".hcl", withTemplate("pausing", gangFile(name, shape(nodes, 1, attributes), fmt.Sprint("pause = ", pause.Seconds()))))
}
