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

// testIdleTimeout runs two sleeping gangs on one node. Only one gang's GPU reports a load, so the other gang must fail.
func testIdleTimeout(t *testing.T, c *testCluster) {
	t.Cleanup(c.cancelAll)
	c.run("nomad", "job", "run", "-detach", filepath.Join(c.root, "jobspecs/custom/custom.nomad.hcl"))
	sleeper := func(name string) gang.ID {
		return c.submit(fmt.Sprintf("gang %q {\ntemplate = \"custom\"\ntenant = %[1]q\ngpus = 1\ncommand = \"sleep\"\nargs = [\"900\"]\nidle_timeout = \"30s\"\n}", name))
	}
	busy, idle := sleeper("busy"), sleeper("idle")
	gpu := c.awaitState(busy, waitTimeout, gang.Running).Lanes[0].GPUs[0]
	faults, err := os.OpenFile(filepath.Join(c.dir, "client-0", "faults"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	must(t, err)
	defer faults.Close()
	defer fmt.Fprintln(faults, "recover gpu", gpu)
	_, err = fmt.Fprintln(faults, "load 80 gpu", gpu)
	must(t, err)

	c.eventually(2*time.Minute, "the idle gang is warned", func() string {
		s := c.status(idle)
		return missingUnless(s.IdleWarning != "", "%s: %s", s.State, s.Why)
	})
	if a := c.awaitState(idle, 2*time.Minute, gang.Failed).Attempts; len(a) != 1 || a[0].Failure != "gpus_idle" {
		t.Errorf("got attempts %+v, want one that failed with gpus_idle", a)
	}
	c.requireContains(c.run("gangd", "status", string(busy)), "running", "80% utilization")
	c.requireContains(c.run("gangd", "nodes", "client-0"), "80%", "574 W")
	c.eventually(waitTimeout, "usage has the idle gang's mean", func() string {
		out := c.run("gangd", "usage", "-tenant", "idle")
		return missingUnless(strings.Contains(out, " 0% "), "%s", out)
	})
}
