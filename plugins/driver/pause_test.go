package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/lane"
)

func (l *lab) admitWriter(lease time.Duration, resume bool) {
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Admitted{Admitted: &linkpb.Admitted{
		LeaseMillis: uint32(lease.Milliseconds()), Resume: resume}}})
}

// pause lets the lease expire. It does so repeatedly, because the link may renew the lease first.
func (l *lab) pause() {
	l.t.Helper()
	l.mu.Lock()
	l.reports = nil
	l.mu.Unlock()
	eventually(l.t, "the lane pauses", func() bool {
		l.admitWriter(time.Millisecond, false)
		return l.findReport(func(r *linkpb.KeeperReport) bool { return r.GetPaused() != nil }) != nil
	})
}

func fileSize(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.Size()
}

func TestPause_NothingWritesUntilTheLeaderResumes(t *testing.T) {
	l := newLab(t)
	shared := t.TempDir()
	if err := syscall.Mount("tmpfs", shared, "tmpfs", 0, ""); err != nil { // flushing a busy disk could take arbitrarily long
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Unmount(shared, syscall.MNT_DETACH) })
	appendTo := func(name string) string {
		return fmt.Sprintf("trap 'echo terminated >>%s' TERM; while :; do echo >>%[1]s; sleep 0.01; done", filepath.Join(shared, name))
	}
	c := l.task("writer", fmt.Sprintf("protocol = \"none\"\nlauncher = [\"/bin/sh\", \"-c\", %q]\ncheckpoint_dir = %q", appendTo("rank"), shared))
	l.startGang(c, "")
	// As under Docker, this process is outside the cgroup. Its child does not inherit the lane's variable.
	container := exec.Command("/bin/sh", "-c", `env -i /bin/sh -c "$0" & wait`, appendTo("container"))
	container.Env = []string{lane.EnvDir + "=" + string(l.dir(c.ID))}
	container.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := container.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		syscall.Kill(-container.Process.Pid, syscall.SIGKILL)
		container.Wait()
	})
	sizes := func() [2]int64 {
		return [2]int64{fileSize(filepath.Join(shared, "rank")), fileSize(filepath.Join(shared, "container"))}
	}
	awaitGrowth := func(from [2]int64) {
		eventually(t, "the rank and the container both write", func() bool { return sizes()[0] > from[0] && sizes()[1] > from[1] })
	}
	locked := func() bool {
		f, err := os.Open(filepath.Join(shared, ".locks/sea-1/1"))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		return syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil
	}
	pause := func() [2]int64 {
		l.pause()
		eventually(t, "a successor could lock checkpoint_dir", func() bool { return !locked() })
		return sizes()
	}
	awaitGrowth(sizes())

	before := pause()
	l.admitWriter(waitTimeout, false)
	time.Sleep(200 * time.Millisecond)
	if now := sizes(); now != before {
		t.Errorf("the files grew from %v to %v during the pause", before, now)
	}
	l.admitWriter(waitTimeout, true)
	awaitGrowth(before)
	eventually(t, "the attempt holds its lock again", locked)

	before = pause()
	l.cancel()
	if ended := l.awaitReport("the Ended report", isEnded).GetEnded(); !ended.ProcessesGone || sizes() != before {
		t.Errorf("the files grew from %v to %v after the pause; %v", before, sizes(), ended)
	}
	if output, _ := os.ReadFile(l.dir(c.ID).Output("stderr")); !strings.Contains(string(output), "Paused: no contact") {
		t.Errorf("the log does not explain the pause:\n%s", output)
	}
}
