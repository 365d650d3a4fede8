package main

import (
	"os"
	"path/filepath"
	"testing"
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
			l.openFor(task, l.tenantRun(c.runAs))
			l.await("that the lane is ready", isReady)
			startNomad()

			if out := l.inLane(task, "cd ../alloc; echo kept >own; cp own tmp; mv tmp/own data"); out != "" {
				t.Errorf("ordinary use: %s", out)
			}
			if content, err := os.ReadFile(shared + "/data/own"); string(content) != "kept\n" {
				t.Errorf("the host's alloc/data has %q: %v", content, err)
			}
			if _, err := os.Stat(shared + "/own"); err == nil {
				t.Error("the lane writes to the parent of Nomad's logs")
			}
			for _, script := range []string{"mv data old", "rmdir tmp", "touch logs/new", "touch " + other.TaskDir() + "/local/new"} {
				if got := l.inLane(task, "cd ../alloc; "+script+" 2>/dev/null || echo refused"); got != "refused" {
					t.Errorf("%s was not refused: %s", script, got)
				}
			}
		})
	}
}
