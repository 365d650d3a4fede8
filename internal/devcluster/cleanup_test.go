package devcluster

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// startScript runs a shell script as the only agent. The context ends when it exits.
func startScript(t *testing.T, script string) (context.Context, *workdir) {
	dir, err := newWorkdir()
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir.path) })
	limited, cancel := context.WithTimeout(t.Context(), cleanupTimeout+time.Minute)
	t.Cleanup(cancel)
	ctx, fail := context.WithCancelCause(limited)
	agents := &supervisor{dir: dir.path, fail: fail}
	t.Cleanup(agents.stop)
	must(t, os.Mkdir(filepath.Join(dir.path, "script"), 0o700))
	must(t, agents.start("script", []string{"sh", "-c", script}))
	return ctx, dir
}

func TestAFailedAgentLeavesOnlyItsLog(t *testing.T) {
	t.Setenv("NOMAD_TOKEN", "secret")
	ctx, dir := startScript(t, `echo "token=${NOMAD_TOKEN:-none}"; exit 3`)
	<-ctx.Done()
	requireMentions(t, context.Cause(ctx), "script stopped", "exit status 3", "token=none")
	must(t, dir.remove(true))
	left, err := os.ReadDir(dir.path)
	if err != nil || len(left) != 1 {
		t.Errorf("left %v (%v), want only logs", left, err)
	}
	_, err = os.Stat(filepath.Join(dir.path, "logs/script.log"))
	must(t, err)
}

func TestTheClusterIsRemovedWhenItsOwnerDies(t *testing.T) {
	ctx, dir := startScript(t, "exec sleep 600")
	must(t, dir.pipe.Close()) // as the kernel does after SIGKILL
	<-ctx.Done()
	requireMentions(t, context.Cause(ctx), "script stopped (signal")
	must(t, dir.cleaner.Wait())
	if _, err := os.Stat(dir.path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("%s remains: %v", dir.path, err)
	}
}

func TestAnUnusableTempDirIsReplaced(t *testing.T) {
	for _, parent := range []string{"/tmp/" + strings.Repeat("long", 20), `/tmp/my "files"`, "relative"} {
		t.Setenv("TMPDIR", parent)
		dir, err := newWorkdir()
		must(t, err)
		must(t, dir.remove(false))
		if filepath.Dir(dir.path) != "/tmp" {
			t.Errorf("TMPDIR=%s gives %s", parent, dir.path)
		}
	}
}
