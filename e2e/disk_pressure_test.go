package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// diskPressure has one tenant fill a node's disk under another.
func diskPressure(t *testing.T, c *testCluster) {
	const node = "client-0"
	c.idle(patience) // the mount would hide the files of open lanes
	allocs := filepath.Join(c.dir, node, "data", "alloc")
	must(t, unix.Mount("tmpfs", allocs, "tmpfs", 0, "size=64m,mode=711"))
	t.Cleanup(func() { must(t, unix.Unmount(allocs, unix.MNT_DETACH)) })
	t.Cleanup(c.cancelAll)
	c.run("nomad", "job", "run", "-detach", filepath.Join(c.root, "jobspecs/custom/custom.nomad.hcl"))
	submit := func(tenant string, retries int, script string) gang.ID {
		return c.submit(fmt.Sprintf("gang %q {\ntemplate = \"custom\"\ntenant = %[1]q\ngpus = 1\ninfra_retries = %d\nargs = [\"-c\", %q]\n}", tenant, retries, script))
	}
	wantAttempts := func(s gang.Status, first string, n int) {
		t.Helper()
		if s.Attempt != n || s.Attempts[0].Failure != first || s.Failures != 0 {
			t.Errorf("%s spent %d retries; want %d attempts, the first with %s: %+v", s.ID, s.Failures, n, first, s.Attempts)
		}
	}

	// Something else fills the disk. That stops no gang, and the one that fails spends no retry.
	victim := submit("victim", 0, `[ $GANGD_ATTEMPT = 1 ] || exit 0; while head -c 1M /dev/zero >$TMPDIR/x; do rm $TMPDIR/x; sleep 0.1; done; exit 1`)
	bystander := submit("bystander", 0, `exec sleep 900`)
	c.reaches(victim, patience, gang.Running)
	c.reaches(bystander, patience, gang.Running)
	filler := filepath.Join(allocs, "filler")
	c.eventually(patience, "the victim runs out of space", func() string {
		_ = os.WriteFile(filler, make([]byte, 64<<20), 0o600) // ends with ENOSPC
		s := c.status(victim)
		return missingUnless(s.State != gang.Running, "it is %s", s.State)
	})
	c.awaitWaitCode(victim, gang.CodeCapacity, "disk pressure")
	c.awaitFindings(true, "disk pressure: "+allocs, "largest user")
	if n := c.node(node); n.State != cluster.NodeUnhealthy || n.FailedCheck != cluster.CheckDisk {
		t.Errorf("the node is %s: %s", n.State, n.Why)
	}
	must(t, os.Remove(filler))
	wantAttempts(c.reaches(victim, 2*patience, gang.Succeeded, gang.Failed), "disk_full", 2)

	// A gang fills it. It fails for good, its output is kept, and the node recovers.
	hog := submit("hog", 3, `echo kept >$GANGD_OUTPUT_DIR/result; head -c 100M /dev/zero >$TMPDIR/x; sleep 900`)
	wantAttempts(c.reaches(hog, patience, gang.Failed), "disk_exceeded", 1)
	c.contains(c.run("gangd", "status", string(hog)), "filled the node's disk", "ephemeral_disk")
	output := filepath.Join(t.TempDir(), "output")
	c.run("gangd", "download", "-partial", string(hog), output)
	if kept, err := os.ReadFile(filepath.Join(output, "result")); string(kept) != "kept\n" {
		t.Errorf("its output is %q, %v", kept, err)
	}
	c.awaitFindings(false, "disk pressure")
	if s := c.status(bystander); s.State != gang.Running || s.Attempt != 1 {
		t.Errorf("the bystander is %s: %+v", s.State, s.Attempts)
	}
	c.cancel(bystander)
	c.idle(patience)
}
