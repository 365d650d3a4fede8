package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

func TestTenantCode_CannotAlterNomadsDirectories(t *testing.T) {
	for name, c := range map[string]struct{ config, user, runAs string }{
		"run_as":     {config: runAsTenant, runAs: ids(acmeID)},
		"fixed user": {config: `allow_overrides = ["args"]`, user: "nobody"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t)
			task, other := l.shell("nomad-dirs", "true", c.config), l.reachable(l.task("other", ""))
			task.User = c.user
			shared := filepath.Join(task.AllocDir, "alloc")
			startNomad := func() {
				for _, dir := range []string{shared, shared + "/logs", shared + "/data", shared + "/tmp"} {
					l.must(os.MkdirAll(dir, 0o777))
					l.must(os.Chmod(dir, 0o777))
					l.must(os.Chown(dir, 65534, 65534))
				}
			}
			startNomad()
			for _, dir := range []string{task.TaskDir() + "/secrets", task.TaskDir() + "/tmp"} {
				l.must(os.MkdirAll(dir, 0o777))
				l.must(os.Chmod(dir, 0o777))
				l.must(os.Chown(dir, 65534, 65534))
			}
			l.must(os.WriteFile(shared+"/data/artifact", []byte("kept"), 0o644))
			l.openFor(task, l.tenantRun(c.runAs))
			l.await("that the lane is ready", isReady)
			startNomad()
			l.must(os.WriteFile(task.TaskDir()+"/secrets/api.sock", nil, 0o666))

			const ordinary = "rmdir tmp; cp ../alloc/data/artifact local/own; for d in . tmp data; do ln local/own ../alloc/$d; done; " +
				"cp local/own secrets; cat secrets/own; rm secrets/own"
			if out := l.inLane(task, ordinary); out != "kept" {
				t.Errorf("ordinary use: %s", out)
			}
			l.inLane(task, "cd ../alloc; mv data old")
			if entries, _ := os.ReadDir(shared); len(entries) != 3 || entries[0].Name() != "data" {
				t.Errorf("the lane changed Nomad's alloc to %v", entries)
			}
			for _, script := range []string{"rm -f secrets/api.sock", "mv secrets old", "touch ../alloc/logs/new", "touch " + other.TaskDir() + "/local/new"} {
				if got := l.inLane(task, script+" 2>/dev/null || echo refused"); got != "refused" {
					t.Errorf("%s was not refused: %s", script, got)
				}
			}
		})
	}
}

func TestFixedUser_CannotUseItsOtherProcesses(t *testing.T) {
	l := newLab(t)
	outside := exec.CommandContext(t.Context(), "sleep", "600")
	outside.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	l.must(outside.Start())
	t.Cleanup(func() { _ = outside.Wait() })
	task := l.shell("shared-user", "true", `allow_overrides = ["args"]`)
	task.User = "nobody"
	l.openFor(task, l.tenantRun(""))
	l.await("that the lane is ready", isReady)

	want := "/" // only its own
	if abi, _, _ := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, 0, 0, unix.LANDLOCK_CREATE_RULESET_VERSION); int(abi) < 4 {
		want = "/\n/"
	}
	if got := l.inLane(task, fmt.Sprintf("readlink /proc/$$/root /proc/%d/root; true", outside.Process.Pid)); got != want {
		t.Errorf("the lane reaches the roots %q, want %q", got, want)
	}
}
