package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/plugin"
)

// beginShutdown starts the command that gangd-shutdown.service runs. The returned function waits for it to succeed.
func (l *lab) beginShutdown(timeout string) (wait func()) {
	l.t.Helper()
	self, err := os.Executable()
	if err != nil {
		l.t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(l.t.Context(), 2*time.Minute)
	cmd := exec.CommandContext(ctx, self, "shutdown", "-state-dir", l.stateDir, "-timeout", timeout)
	var out strings.Builder
	cmd.Stdout = &out
	cmd.Stderr = &out
	l.t.Cleanup(cancel)
	if err := cmd.Start(); err != nil {
		l.t.Fatal(err)
	}
	return func() {
		l.t.Helper()
		if err := cmd.Wait(); err != nil {
			l.t.Fatalf("shutdown: %v\n%s", err, &out)
		}
	}
}

func (l *lab) awaitHello(description string, match func(*linkpb.NodeHello) bool) {
	l.t.Helper()
	eventually(l.t, description, func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.hellos) > 0 && match(l.hellos[len(l.hellos)-1])
	})
}

// requireNoProcesses fails the test if a task has any process left, which could keep a file system busy.
func (l *lab) requireNoProcesses(id string) {
	l.t.Helper()
	if k, err := l.dir(id).Keeper(); err != nil || k.Alive() || len(l.allProcesses(id)) > 0 {
		l.t.Errorf("keeper %+v (%v) or processes %v are left", k, err, l.allProcesses(id))
	}
}

func TestShutdown_WaitsUntilTheLeaderHasMovedTheGang(t *testing.T) {
	l := newLab(t)
	go l.driver.Fingerprint(t.Context(), func(plugin.Fingerprint) {})
	c := l.task("serve", "")
	l.startGang(c, "wait")
	wait := l.beginShutdown("1h")
	l.awaitHello("the node's hello reports the shutdown", func(h *linkpb.NodeHello) bool {
		left := time.Duration(h.GetShutdown().GetLeftMillis()) * time.Millisecond
		return left > 50*time.Minute && left <= time.Hour
	})
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Yield{Yield: &linkpb.Yield{Gang: "sea-1", Attempt: 1}}})
	wait()
	if ended := l.awaitReport("the Ended report", isEnded).GetEnded(); ended.Outcome != linkpb.Outcome_OUTCOME_YIELDED {
		t.Errorf("unexpected Ended report: %v", ended)
	}
	l.requireNoProcesses(c.ID)

	late := l.task("late", "")
	if _, err := l.driver.StartTask(t.Context(), late); err == nil || !strings.Contains(err.Error(), "shutting down") {
		t.Errorf("a lane started during the shutdown: %v", err)
		l.destroy(late.ID)
	}

	// state_dir may outlast a reboot.
	if err := os.WriteFile(filepath.Join(l.stateDir, "shutdown"), []byte("an-earlier-boot 1\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	l.awaitHello("the node's hello no longer reports a shutdown", func(h *linkpb.NodeHello) bool { return h.Shutdown == nil })
	l.start(late)
}

func TestShutdown_StopsLanesWithoutALeader(t *testing.T) {
	l := newLab(t)
	c := l.task("stubborn", `kill_grace = "100ms"`)
	l.startGang(c, "wait")
	l.beginShutdown("100ms")()
	if ended := l.awaitReport("the Ended report", isEnded).GetEnded(); ended.Outcome != linkpb.Outcome_OUTCOME_TASK_STOPPED {
		t.Errorf("got Ended report %v, want TASK_STOPPED, which costs no retry", ended)
	}
	if exit := l.wait(c.ID); exit.Code != 0 { // a leader that was unreachable during the shutdown sees only the exit code
		t.Errorf("task exit = %+v, want code 0", exit)
	}
	if closed := l.awaitReport("the Closed report", isClosed).GetClosed(); closed.Reason != "the host is shutting down" {
		t.Errorf("unexpected Closed report: %v", closed)
	}
	l.requireNoProcesses(c.ID)
}

func TestShutdown_KillsLeftoverProcesses(t *testing.T) {
	l := newLab(t)
	c := l.task("parent", "")
	l.startGang(c, "wait")
	k, err := l.dir(c.ID).Keeper()
	if err == nil {
		err = k.Signal(syscall.SIGKILL)
	}
	if err != nil {
		t.Fatal(err)
	}
	l.beginShutdown("1h")()
	l.requireNoProcesses(c.ID)
}

func TestShutdown_DoesNotWaitWithoutGangs(t *testing.T) {
	l := newLab(t)
	c := l.task("serve", "")
	l.start(c)
	l.admit(time.Hour)
	l.awaitReport("the Ready report", isReady)
	l.beginShutdown("1h")()
	l.requireNoProcesses(c.ID)

	agentHost := &lab{t: t, stateDir: filepath.Join(t.TempDir(), "missing")}
	agentHost.beginShutdown("1h")()
}

func TestKeeper_ProcessName(t *testing.T) {
	l := newLab(t)
	c := l.task("serve", "")
	l.start(c)
	k, err := l.dir(c.ID).Keeper()
	if err != nil {
		t.Fatal(err)
	}
	if name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", k.PID)); string(name) != "gangd-keeper\n" {
		t.Errorf("the keeper's process name is %q (%v), want gangd-keeper", name, err)
	}
}
