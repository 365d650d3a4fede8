package keeper

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

// newSpawnRanks returns a lane that allows further commands, and a run for it.
func newSpawnRanks(t *testing.T) (*ranks, *linkpb.Run) {
	t.Helper()
	r, _ := newTestRanks(t, lane.Config{Command: "/bin/true", Overrides: &gang.OverridePolicy{Allow: []string{"command"}, Tenants: []string{"acme"}}})
	if privileged(nil) {
		r.user = &process.Credential{UID: 65534, GID: 65534}
		if err := errors.Join(os.Chmod(filepath.Dir(r.cfg.TaskDir), 0o755), os.Chmod(r.cfg.TaskDir, 0o755)); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { r.closeSpawns(syscall.SIGKILL); _ = r.sweep(t.Context()) })
	return r, &linkpb.Run{Gang: "g", Attempt: 1, Tenant: "acme", SingleUse: true}
}

func spawnEnv() map[string]string { return map[string]string{"RANK": "3"} }

func TestSpawn_RunsLikeRankZero(t *testing.T) {
	r, run := newSpawnRanks(t)
	r.openSpawns(run, spawnEnv)
	in, feed, _ := os.Pipe()
	read, out, _ := os.Pipe()
	defer read.Close()
	p, err := r.spawn(spawnRequest{
		Attempt: machine.AttemptOf(run), Stdio: process.Stdio{In: in, Out: out, Err: out}, Term: "vt100",
		Argv: []string{"sh", "-c", `read x; echo $x $RANK $TERM $PWD "$0"; exit 7`, "${RANK}"},
	})
	if err != nil {
		t.Fatal(err)
	}
	_, _ = feed.WriteString("hello\n")
	_ = errors.Join(in.Close(), feed.Close(), out.Close())
	got, _ := io.ReadAll(read)
	<-p.Done()
	if want := "hello 3 vt100 " + r.cfg.TaskDir + " ${RANK}\n"; string(got) != want || p.Exit().Code != 7 {
		t.Errorf("printed %q and %v, want %q and code 7", got, p.Exit(), want)
	}
}

func TestSpawn_Refusals(t *testing.T) {
	for name, change := range map[string]func(*ranks, *linkpb.Run){
		"reused lane":    func(_ *ranks, run *linkpb.Run) { run.SingleUse = false },
		"other tenant":   func(_ *ranks, run *linkpb.Run) { run.Tenant = "globex" },
		"root":           func(r *ranks, _ *linkpb.Run) { r.user = &process.Credential{} },
		"no overrides":   func(r *ranks, _ *linkpb.Run) { r.cfg.Overrides = nil },
		"only arguments": func(r *ranks, _ *linkpb.Run) { r.cfg.Overrides.Allow = []string{"args"} },
	} {
		t.Run(name, func(t *testing.T) {
			r, run := newSpawnRanks(t)
			change(r, run)
			r.openSpawns(run, spawnEnv)
			if _, err := r.spawn(spawnRequest{Attempt: machine.AttemptOf(run), Argv: []string{"true"}}); !errors.Is(err, errSpawnForbidden) {
				t.Errorf("got %v", err)
			}
		})
	}
}

func TestSpawn_LimitedAndEndedWithAttempt(t *testing.T) {
	r, run := newSpawnRanks(t)
	request := spawnRequest{Attempt: machine.AttemptOf(run), Argv: []string{"sleep", "600"}}
	if _, err := r.spawn(request); !errors.Is(err, errNotRunning) {
		t.Errorf("before the attempt: %v", err)
	}
	r.openSpawns(run, spawnEnv)
	var all []*spawned
	for range maxSpawned {
		p, err := r.spawn(request)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
	if _, err := r.spawn(request); !errors.Is(err, errSpawnLimit) {
		t.Errorf("over the limit: %v", err)
	}
	r.closeSpawns(syscall.SIGTERM)
	for _, p := range all {
		<-p.Done()
	}
	if _, err := r.spawn(request); !errors.Is(err, errNotRunning) {
		t.Errorf("after the attempt: %v", err)
	}
}
