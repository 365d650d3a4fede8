package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/plugin/plugintest"
)

const runAsService = `run_as = "service"`

// openService starts a lane of the service user, and returns when the lane is ready.
func (l *lab) openService(c plugin.TaskConfig) {
	l.t.Helper()
	l.openFor(c, l.tenantRun(""))
	l.awaitReport("the Ready report", isReady)
}

func TestServiceUser_IsUnprivilegedAndPrivate(t *testing.T) {
	l := newLab(t)
	c := l.shellTask("service", saveAndWait, runAsService)
	l.runFor(c, l.tenantRun(""))
	l.awaitOutput(c.ID, "saved", 2)

	home := filepath.Join(l.weightsDir, "service-home")
	got := l.execInLane(c, `echo $(id -u) $(id -un) $(id -Gn) $USER $HOME`)
	if want := "65530 gangd-service gangd-service gangd-service " + home; got != want {
		t.Errorf("the ranks run as %q, want %q", got, want)
	}
	requireUnreadable(t, 65534, 65534, regularFiles(c.AllocDir, home))
	if s := l.observeSave(); !s.Written {
		t.Errorf("the keeper does not see the checkpoint: %v", s)
	}
}

func TestServiceUser_KeepsItsCachesBetweenLanes(t *testing.T) {
	first := newLab(t)
	c := first.shellTask("first", "true", runAsService)
	first.openService(c)
	first.execInLane(c, "mkdir ~/.cache && echo downloaded >~/.cache/model")
	first.destroy(c.ID)

	got, err := os.ReadFile(filepath.Join(first.weightsDir, "service-home/.cache/model"))
	if string(got) != "downloaded\n" {
		t.Errorf("after the lane, the cache has %q: %v", got, err)
	}
}

func TestServiceUser_ReachesOnlyItsProgramInAPrivateDirectory(t *testing.T) {
	home := t.TempDir()
	program := filepath.Join(home, "venv/bin/runner")
	l := newLab(t)
	l.must(os.MkdirAll(filepath.Dir(program), 0o755))
	l.must(os.WriteFile(program, []byte("#!/bin/sh\necho \"user $(id -u)\"; sleep 600\n"), 0o755))
	l.must(os.WriteFile(home+"/notes", []byte("private"), 0o644))
	l.must(os.Chmod(home, 0o700))

	c := l.task("private", "")
	c.DriverConfig = plugintest.Config(t, l.driver.TaskConfigSchema(), fmt.Sprintf("protocol = \"none\"\ncommand = %q\n%s", program, runAsService))
	l.runFor(c, l.tenantRun(""))
	l.awaitOutput(c.ID, "user 65530", 2)
	if got := l.execInLane(c, "ls -A "+home); got != "venv" {
		t.Errorf("the ranks see %q in the private directory, want only venv", got)
	}
}

func TestServiceUser_RunsNoParamAsCode(t *testing.T) {
	l := newLab(t)
	l.openService(l.shellTask("params", "echo $${gangd.GANGD_PARAM_do}", runAsService))
	l.run("one; echo two")
	report := l.awaitReport("an outcome", func(r *linkpb.KeeperReport) bool {
		return isAccepted(r) || strings.Contains(r.String(), "GANGD_PARAM_do")
	})
	if isAccepted(report) {
		t.Error("the lane accepted a run that interpolates a param into a script")
	}
}
