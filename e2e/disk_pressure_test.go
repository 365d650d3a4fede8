package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// testDiskPressure fills a node's disk while another tenant's gang runs there.
func testDiskPressure(t *testing.T, c *testCluster) {
	const node = "client-0"
	c.awaitIdle(waitTimeout) // the mount would hide the files of open lanes
	allocs := filepath.Join(c.dir, node, "data", "alloc")
	must(t, unix.Mount("tmpfs", allocs, "tmpfs", 0, "size=64m,mode=711"))
	t.Cleanup(func() { must(t, unix.Unmount(allocs, unix.MNT_DETACH)) })
	t.Cleanup(c.cancelAll)
	c.run("nomad", "job", "run", "-detach", filepath.Join(c.root, "jobspecs/custom/custom.nomad.hcl"))
	submit := func(tenant string, retries int, script string, blocks ...string) gang.ID {
		return c.submit(fmt.Sprintf("gang %q {\ntemplate = \"custom\"\ntenant = %[1]q\ngpus = 1\ninfra_retries = %d\nargs = [\"-c\", %q]\n%s\n}",
			tenant, retries, script, strings.Join(blocks, "\n")))
	}
	proceed := func(id gang.ID) { // creates $TMPDIR/go, which the gang's script waits for
		must(t, os.WriteFile(filepath.Join(allocs, c.status(id).Lanes[0].Allocation, ".gangd", "tmp", "go"), nil, 0o644))
	}
	wantAttempts := func(s ganginfo.Status, first string, n int) {
		t.Helper()
		if s.Attempt != n || s.Attempts[0].Failure != first || (s.Failures != 0) != (first == "disk_exceeded") {
			t.Errorf("%s spent %d retries; want %d attempts, the first with %s: %+v", s.ID, s.Failures, n, first, s.Attempts)
		}
	}

	// A file outside any gang fills the disk. gangd stops no gang for that, and a gang whose write fails spends no retry.
	victim := submit("victim", 0, `[ $GANGD_ATTEMPT = 1 ] || exit 0; until [ -e $TMPDIR/go ]; do sleep 0.1; done; head -c 1M /dev/zero >$TMPDIR/x`)
	bystander := submit("bystander", 0, `exec sleep 900`)
	c.awaitState(victim, waitTimeout, gang.Running)
	c.awaitState(bystander, waitTimeout, gang.Running)
	filler := filepath.Join(allocs, "filler")
	if err := os.WriteFile(filler, make([]byte, 64<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("filling the disk: got %v, want ENOSPC", err)
	}
	c.awaitFindings(true, "disk pressure: "+allocs, "largest user")
	proceed(victim)
	c.awaitWaitCode(victim, client.WaitCapacity, "disk pressure")
	if n := c.node(node); n.State != client.NodeUnhealthy || n.FailedCheck != string(cluster.CheckDisk) {
		t.Errorf("the node is %s, want unhealthy because of its disk: %s", n.State, n.Why)
	}
	must(t, os.Remove(filler))
	wantAttempts(c.awaitState(victim, 2*waitTimeout, gang.Succeeded, gang.Failed), "disk_full", 2)

	// A gang fills the disk. Without retries it fails, its output and checkpoint are kept, and the node recovers.
	hog := submit("hog", 0, `cd $GANGD_CHECKPOINT_DIR; trap 'echo saved >state' USR1; echo kept >$GANGD_OUTPUT_DIR/result; `+
		`until [ -e $TMPDIR/go ]; do sleep 0.1; done; head -c 100M /dev/zero >$TMPDIR/x; sleep 900`, `checkpoint { every = "1s" }`)
	c.awaitState(hog, waitTimeout, gang.Running)
	c.eventually(waitTimeout, "a checkpoint", func() string { return missingUnless(len(c.status(hog).Saved) > 0, "none is committed") })
	proceed(hog)
	wantAttempts(c.awaitState(hog, waitTimeout, gang.Failed), "disk_exceeded", 1)
	c.requireContains(c.run("gangd", "status", string(hog)), "filled the node's disk", "ephemeral_disk")
	output := filepath.Join(t.TempDir(), "output")
	c.run("gangd", "download", "-partial", string(hog), output)
	if kept, err := os.ReadFile(filepath.Join(output, "result")); string(kept) != "kept\n" {
		t.Errorf("the failed gang's output is %q (error %v), want \"kept\"", kept, err)
	}
	resumed := submit("hog", 0, `grep saved $GANGD_CHECKPOINT_DIR/state`, fmt.Sprintf("checkpoint { resume_from = %q }", hog))
	c.awaitState(resumed, 2*waitTimeout, gang.Succeeded)
	c.awaitFindings(false, "disk pressure")
	if s := c.status(bystander); s.State != gang.Running || s.Attempt != 1 {
		t.Errorf("the bystander is %s, want it running in its first attempt: %+v", s.State, s.Attempts)
	}
	c.cancel(bystander)
	c.awaitIdle(waitTimeout)
}
