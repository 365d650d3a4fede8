package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

// The lane has GPUs 2 and 4. No NVIDIA driver is loaded, so opening a permitted GPU fails with "no such device".
func TestLane_OpensOnlyItsOwnGPUs(t *testing.T) {
	files := t.TempDir()
	for minor := range 8 {
		path := filepath.Join(files, fmt.Sprintf("nvidia%d", minor))
		if err := unix.Mknod(path, unix.S_IFCHR|0o666, int(unix.Mkdev(195, uint32(minor)))); err != nil {
			t.Skipf("cannot create device files: %v", err)
		}
	}
	l := newLab(t)
	c := l.task("serve", "")
	l.start(c)
	l.admit(waitTimeout)
	l.awaitReport("the Ready report", isReady)
	k, err := l.dir(c.ID).Keeper()
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("control groups: %+v", k.Group)
	if log, err := os.ReadFile(l.dir(c.ID).KeeperLog()); err != nil || strings.Contains(string(log), "can open all GPUs") {
		if strings.Contains(string(log), "operation not permitted") || k.Group.V2+k.Group.Devices == "" {
			t.Skip("this machine does not permit device filters")
		}
		t.Fatalf("%v, %s", err, log)
	}
	const openEachGPU = `for n in 0 1 2 3 4 5 6 7; do (exec 3<"$0/nvidia$n") 2>&1; done; : </dev/zero && echo others`
	result, err := l.driver.ExecTask(context.Background(), c.ID, []string{"/bin/sh", "-c", openEachGPU, files}, waitTimeout)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for line := range strings.Lines(string(result.Stdout)) {
		got = append(got, strings.TrimSpace(line[strings.LastIndex(line, ":")+1:]))
	}
	denied := "Operation not permitted"
	allowed := "No such device or address"
	if want := []string{denied, denied, allowed, denied, allowed, denied, denied, denied, "others"}; !slices.Equal(got, want) {
		t.Errorf("GPUs 0 to 7: %q, want %q", got, want)
	}
}

// If this machine has both cgroup versions, the test unmounts the other one in a separate mount namespace.
func TestLane_WorksWithOneCgroupVersion(t *testing.T) {
	for name, other := range map[string]string{"version 1": "cgroup2", "version 2": "cgroup"} {
		t.Run(name, func(t *testing.T) {
			const alone = `set -e
				for at in $(awk -v kind="$1" '$3 == kind { print $2 }' /proc/self/mounts); do umount "$at"; done
				grep -q ' cgroup' /proc/self/mounts || exit 77
				exec "$0" -test.v -test.run 'TestLane_OpensOnlyItsOwnGPUs|TestCancel_KillsAllProcesses|TestRanks_DieWithTheirKeeper|TestLane_ReportsOOMKill$'`
			cmd := exec.Command("/bin/sh", "-c", alone, os.Args[0], other)
			cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
			output, err := cmd.CombinedOutput()
			if cmd.ProcessState == nil || cmd.ProcessState.ExitCode() == 77 {
				t.Skipf("this machine has no %s, or does not permit unmounting: %v", name, err)
			}
			if err != nil {
				t.Errorf("%v", err)
			}
			t.Logf("%s", output)
		})
	}
}

// Behind a launcher, the runner can still reach its socket and its directory. The launcher's processes end with the
// lane, even if they are in separate sessions and namespaces.
func TestLauncher_ProcessesEndWithTheLane(t *testing.T) {
	for name, launcher := range map[string]string{
		"setsid": `["setsid", "--wait"]`,
		"bwrap":  `["bwrap", "--dev-bind", "/", "/", "--unshare-pid", "--proc", "/proc", "--new-session"]`,
	} {
		t.Run(name, func(t *testing.T) {
			if err := exec.Command(name, "--version").Run(); err != nil {
				t.Skipf("there is no %s: %v", name, err)
			}
			l := newLab(t)
			c := l.task("parent", "launcher = "+launcher)
			l.startGang(c, "wait")
			ranks := l.allProcesses(c.ID)
			if len(ranks) < 6 { // two launchers, their ranks, and the ranks' orphans
				t.Errorf("the lane has processes %v, want at least 6", ranks)
			}
			l.cancel()
			if ended := l.awaitReport("the Ended report", isEnded).GetEnded(); !ended.ProcessesGone {
				t.Errorf("unexpected Ended report: %v", ended)
			}
			if i := slices.IndexFunc(ranks, process.Ref.Alive); i >= 0 {
				t.Errorf("process %d is still alive", ranks[i].PID)
			}
		})
	}
}

// startDetachedProcess starts a process that the lane's keeper neither started nor reaps, like one started by a
// launcher's daemon.
func startDetachedProcess(t *testing.T, dir lane.Dir) process.Ref {
	t.Helper()
	cmd := exec.Command("sleep", "600")
	cmd.Env = []string{lane.EnvDir + "=" + string(dir)}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go cmd.Wait()
	t.Cleanup(func() { cmd.Process.Kill() })
	ref, err := process.Find(cmd.Process.Pid)
	if err != nil {
		t.Fatal(err)
	}
	return ref
}

func TestLane_KillsProcessesStartedByADaemon(t *testing.T) {
	l := newLab(t)
	c := l.task("serve", "")
	l.startGang(c, "wait")
	container := startDetachedProcess(t, l.dir(c.ID))
	began := time.Now()
	l.cancel()
	if ended := l.awaitReport("the Ended report", isEnded).GetEnded(); !ended.ProcessesGone || container.Alive() {
		t.Errorf("got Ended report %v; process %d is alive: %t", ended, container.PID, container.Alive())
	}
	t.Logf("the processes were gone %v after the order", time.Since(began).Round(time.Millisecond))
}

// A killed keeper has left a process behind. The process does not use the GPUs, at least not yet, but it still blocks
// the next lane.
func TestLane_IsBlockedByLeftoverProcesses(t *testing.T) {
	l := newLab(t)
	first := l.task("parent", "")
	l.startGang(first, "wait")
	k, err := l.dir(first.ID).Keeper()
	if err != nil {
		t.Fatal(err)
	}
	if err := k.Signal(syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the first lane's keeper is dead", func() bool { return !k.Alive() })
	if left := l.allProcesses(first.ID); len(left) == 0 {
		t.Fatal("the first lane left no process behind")
	}
	l.mu.Lock()
	l.reports = nil
	l.mu.Unlock()

	second := l.task("serve", "")
	l.start(second)
	l.admit(waitTimeout)
	eventually(t, "the lane is admitted", func() bool { return l.state(second.ID) == "loading" })
	if r := l.findReport(func(r *linkpb.KeeperReport) bool { return isReady(r) }); r != nil || len(l.pids(second.ID)) > 0 {
		t.Errorf("ranks %v started while the first lane's processes are alive", l.pids(second.ID))
	}
	l.destroy(first.ID)
	l.awaitReport("the Ready report once the leftover processes are gone", isReady)
}
