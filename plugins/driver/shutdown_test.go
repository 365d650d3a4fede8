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

func (l *lab) awaitHello(what string, match func(*linkpb.NodeHello) bool) {
	l.t.Helper()
	eventually(l.t, what, func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.hosts) > 0 && match(l.hosts[len(l.hosts)-1])
	})
}

// wantNoProcesses fails the test if a task has any process left, which could keep a file system busy.
func (l *lab) wantNoProcesses(id string) {
	l.t.Helper()
	if k, err := l.dir(id).Keeper(); err != nil || k.Alive() || len(l.allPIDs(id)) > 0 {
		l.t.Errorf("keeper %+v (%v) or processes %v are left", k, err, l.allPIDs(id))
	}
}

func TestShutdown_WaitsUntilTheLeaderHasMovedTheGang(t *testing.T) {
	l := newLab(t)
	go l.driver.Fingerprint(t.Context(), func(plugin.Fingerprint) {})
	c := l.task("serve", "")
	l.running(c, "wait")
	wait := l.beginShutdown("1h")
	l.awaitHello("gangd hears of the shutdown", func(h *linkpb.NodeHello) bool {
		left := time.Duration(h.GetShutdown().GetLeftMillis()) * time.Millisecond
		return left > 50*time.Minute && left <= time.Hour
	})
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Yield{Yield: &linkpb.Yield{Gang: "sea-1", Attempt: 1}}})
	wait()
	if ended := l.await("the end", isEnded).GetEnded(); ended.Outcome != linkpb.Outcome_OUTCOME_YIELDED {
		t.Errorf("ended with %v", ended)
	}
	l.wantNoProcesses(c.ID)

	late := l.task("late", "")
	if _, err := l.driver.StartTask(t.Context(), late); err == nil || !strings.Contains(err.Error(), "shutting down") {
		t.Errorf("a lane started during the shutdown: %v", err)
		l.destroy(late.ID)
	}

	// state_dir may outlast a reboot.
	if err := os.WriteFile(filepath.Join(l.stateDir, "shutdown"), []byte("an-earlier-boot 1\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	l.awaitHello("the node is back", func(h *linkpb.NodeHello) bool { return h.Shutdown == nil })
	l.start(late)
}

func TestShutdown_StopsLanesWithoutALeader(t *testing.T) {
	l := newLab(t)
	c := l.task("stubborn", `kill_grace = "100ms"`)
	l.running(c, "wait")
	l.beginShutdown("100ms")()
	if ended := l.await("the end", isEnded).GetEnded(); ended.Outcome != linkpb.Outcome_OUTCOME_TASK_STOPPED {
		t.Errorf("ended with %v, which spends a retry", ended)
	}
	if exit := l.wait(c.ID); exit.Code != 0 { // a leader that was unreachable later learns only the exit code
		t.Errorf("Nomad is told %+v", exit)
	}
	if closed := l.await("closed", isClosed).GetClosed(); closed.Reason != "the host is shutting down" {
		t.Errorf("closed with %v", closed)
	}
	l.wantNoProcesses(c.ID)
}

func TestShutdown_KillsLeftoverProcesses(t *testing.T) {
	l := newLab(t)
	c := l.task("parent", "")
	l.running(c, "wait")
	k, err := l.dir(c.ID).Keeper()
	if err == nil {
		err = k.Signal(syscall.SIGKILL)
	}
	if err != nil {
		t.Fatal(err)
	}
	l.beginShutdown("1h")()
	l.wantNoProcesses(c.ID)
}

func TestShutdown_DoesNotWaitWithoutGangs(t *testing.T) {
	l := newLab(t)
	c := l.task("serve", "")
	l.start(c)
	l.admit(time.Hour)
	l.await("ready", isReady)
	l.beginShutdown("1h")()
	l.wantNoProcesses(c.ID)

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
		t.Errorf("the keeper is called %q (%v)", name, err)
	}
}
