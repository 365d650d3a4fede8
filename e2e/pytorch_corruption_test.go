package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func (c *testCluster) faultyGPUFile() string { return filepath.Join(c.dir, "faulty-gpu") }

// registerFaultyWan registers Wan behind a wrapper that changes nothing until breakGPU is called.
func (c *testCluster) registerFaultyWan(model string, env ...string) {
	args := fmt.Sprintf("[%q]", filepath.Join(c.root, "e2e/testdata/faulty_wan.py"))
	env = append(env, fmt.Sprintf("FAULTY_GPU_FILE=%q", c.faultyGPUFile()))
	c.registerWanRunner(model, args, env...)
}

// breakGPU makes the GPU of rank 2 compute wrong values until the test ends, and returns its UUID.
func (c *testCluster) breakGPU(s ganginfo.Status) string {
	uuid := s.Lanes[1].UUIDs[0]
	must(c.t, os.WriteFile(c.faultyGPUFile(), []byte(uuid), 0o644))
	c.t.Cleanup(func() { must(c.t, os.Remove(c.faultyGPUFile())) })
	return uuid
}

// testWanCorruption breaks a GPU of a gang that has resumed from a checkpoint, and has saved another since.
// Cancelling the spare gang frees a replacement GPU.
func (c *testCluster) testWanCorruption(want wanReference, before ganginfo.Status, spare gang.ID) {
	uuid := c.breakGPU(before)
	c.run("gangd", "cancel", string(spare))
	s := c.awaitState(before.ID, wanTimeout, gang.Succeeded)
	quarantined := c.run("gangd", "quarantine")
	c.t.Logf("attempts: %+v\n%s", s.Attempts, quarantined)
	if s.Artifact.SHA256 != want.Artifact.SHA256 {
		c.t.Errorf("the video differs from the undisturbed one: PSNR %.1f dB", c.psnr(s, want.Status))
	}
	if !strings.Contains(quarantined, uuid) || strings.Count(quarantined, "\n") != 2 {
		c.t.Fatalf("want only %s in quarantine", uuid)
	}
	// If the second attempt saved gang.MaxSaved times, the checkpoint that it began with is gone.
	good := s.Attempts[0].SavedStep
	second := s.Attempts[1]
	if s.Attempt != 3 || second.WrongFrom != good+1 || second.SavedStep != good && second.SavedStep != 0 {
		c.t.Errorf("want a third attempt from step %d or from the start, without the checkpoints of the second", good)
	}
	c.run("gangd", "quarantine", "-end", uuid)
}

// testReportsWanCorruption checks the default behavior on CUDA: the fault is only reported.
func (c *testCluster) testReportsWanCorruption(model string, steps int) {
	c.registerFaultyWan(model, `GANGRUN_VERIFY="report"`)
	before := c.startCheckpointedWan(steps)
	c.breakGPU(before)
	s := c.awaitState(before.ID, wanTimeout, gang.Succeeded)
	if out := c.run("gangd", "quarantine", "-json"); s.Attempt != 1 || !strings.Contains(out, `"gpus": []`) {
		c.t.Errorf("the gang needed %d attempts, want one attempt and an empty quarantine: %s", s.Attempt, out)
	}
	c.eventually(waitTimeout, "the gang's log names the rank", func() string {
		if log := c.run("gangd", "logs", string(s.ID)); !strings.Contains(log, "rank 2 is wrong") {
			return log
		}
		return ""
	})
	if n := c.metric(0, `gangd_runner_warnings_total{class="corrupt"}`); n != 1 {
		c.t.Errorf("the leader counted %v warnings, want 1", n)
	}
}
