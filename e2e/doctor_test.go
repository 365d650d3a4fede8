package e2e

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	nomadapi "github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
)

// installation returns the installation stamp of the cluster's lanes.
func (c *testCluster) installation() gang.Installation {
	return gang.SealKey(strings.TrimSpace(c.run("consul", "kv", "get", "gangd/"+gang.SealKeyName))).Installation()
}

// doctor runs gangd doctor until its report names no silent node, and returns that report without its warnings. On a
// busy machine, any node's heartbeat may be late for a moment.
func (c *testCluster) doctor(args ...string) (out string, err error) {
	c.t.Helper()
	c.eventually(waitTimeout, "doctor reports no silent node", func() string {
		out, err = c.tryRun("gangd", append([]string{"doctor"}, args...)...)
		out = withoutWarnings(out)
		return missingUnless(!strings.Contains(out, "node is silent"), "the output is %s", out)
	})
	return out, err
}

// withoutWarnings returns doctor's text or JSON output up to the start of its warnings.
func withoutWarnings(out string) string {
	out, _, _ = strings.Cut(out, "\nWarnings:")
	out, _, _ = strings.Cut(out, `"warnings":`)
	return out
}

// requireDoctorFixes requires that gangd doctor -fix repairs n findings. Silent nodes are the only other findings allowed.
func (c *testCluster) requireDoctorFixes(n int) {
	c.t.Helper()
	out, err := c.tryRun("gangd", "doctor", "-fix", "-json")
	out = withoutWarnings(out)
	silent := strings.Count(out, "node is silent")
	if strings.Count(out, `"mended":`) != n || strings.Count(out, `"problem":`) != n+silent || (err == nil) != (silent == 0) {
		c.t.Errorf("doctor -fix should repair %d findings, but returned %v:\n%s", n, err, out)
	}
}

// requireNoRepairsDuring runs gangd doctor repeatedly while churn runs, and requires that it never suggests a repair.
func (c *testCluster) requireNoRepairsDuring(churn func()) {
	ctx, stop := context.WithCancel(c.t.Context())
	var doctor sync.WaitGroup
	defer doctor.Wait()
	defer stop()
	doctor.Go(func() {
		for ok := true; ok; ok = retry.Sleep(ctx, 200*time.Millisecond) == nil {
			out, err := c.tryRun("gangd", "doctor", "-json")
			if !strings.Contains(out, `"findings":`) || strings.Contains(out, "doctor -fix") {
				c.t.Errorf("want a report without repairs, got %v:\n%s", err, withoutWarnings(out))
				return
			}
		}
	})
	churn()
}

// checkDoctorRepairs creates a stray lane job and an orphaned checkpoint. Doctor must remove only the job.
func (c *testCluster) checkDoctorRepairs() {
	if out, err := c.doctor(); err != nil {
		c.t.Errorf("doctor on a healthy cluster returned %v, want no findings:\n%s", err, out)
	}
	stray := gang.LaneJobID("ddim", "00000000", c.installation().LaneID("stray", gang.Fence{}, 1, 0))
	job := nomadapi.NewBatchJob(stray, stray, "global", 50)
	job.AddDatacenter("none").AddTaskGroup(nomadapi.NewTaskGroup("g", 1).AddTask(nomadapi.NewTask("t", "gang")))
	job.ParameterizedJob = &nomadapi.ParameterizedJobConfig{}
	_, _, err := c.nomad.Jobs().Register(job, nil)
	must(c.t, err)
	orphan := filepath.Join(filepath.Dir(c.dir), "blob", "checkpoints", "left-00000000", "0001-000001")
	must(c.t, os.MkdirAll(orphan, 0o755))
	must(c.t, os.WriteFile(filepath.Join(orphan, "x.state"), []byte("x"), 0o644))

	out, err := c.doctor()
	if err == nil || strings.Count(out, "\n") != 1 || !strings.Contains(out, stray) {
		c.t.Errorf("doctor returned %v, want one finding, for the stray job:\n%s", err, out)
	}
	c.requireDoctorFixes(1)
	if out, err := c.doctor("-json"); err != nil || !strings.Contains(out, `"findings": []`) {
		c.t.Errorf("doctor still has findings after the repair:\n%s", out)
	}
	if slices.Contains(c.laneJobs(), stray) {
		c.t.Errorf("the stray job is still among the lane jobs %v", c.laneJobs())
	}
	if _, err := os.Stat(orphan); err != nil { // doctor must keep the checkpoint, because its gang's record may yet be restored
		c.t.Errorf("the checkpoint is gone: %v", err)
	}
	must(c.t, os.RemoveAll(filepath.Dir(orphan)))
}
