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
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

type execLane struct {
	*keeper
	user *process.Credential
}

func (k *execLane) open(t *testing.T, run *linkpb.Run) {
	t.Helper()
	c, err := launch.NewChain(k.dir, k.cfg, k.user, k.log).PrepareRun(t.Context(), machine.Dispatch{Run: run})
	if err != nil {
		t.Fatal(err)
	}
	exec, refusal := c.Exec()
	k.extraCommands.open(machine.AttemptOf(run), exec, refusal, nil)
}

// newExecLane returns a lane that allows extra commands, and a run for it.
func newExecLane(t *testing.T) (*execLane, *linkpb.Run) {
	t.Helper()
	k := &execLane{keeper: newTestKeeper(t, lane.Config{Command: "/bin/true", Overrides: &gang.OverridePolicy{Allow: []string{"command"}, Tenants: []string{"acme"}}})}
	if k.user.Privileged() {
		k.user = &process.Credential{UID: 65534, GID: 65534}
		if err := errors.Join(os.Chmod(filepath.Dir(k.cfg.TaskDir), 0o755), os.Chmod(k.cfg.TaskDir, 0o755)); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { k.extraCommands.close(syscall.SIGKILL); _ = k.ranks.stop(t.Context(), 0) })
	return k, &linkpb.Run{Gang: "g", Attempt: 1, FirstRank: 3, Tenant: "acme", SingleUse: true}
}

func TestSpawn_RunsLikeRankZero(t *testing.T) {
	k, run := newExecLane(t)
	k.open(t, run)
	in, feed, _ := os.Pipe()
	read, out, _ := os.Pipe()
	defer read.Close()
	p, err := k.extraCommands.spawn(spawnRequest{
		Attempt: machine.AttemptOf(run), Stdio: process.Stdio{In: in, Out: out, Err: out}, TerminalType: "vt100",
		Argv: []string{"sh", "-c", `read x; echo $x $RANK $TERM $PWD "$0"; exit 7`, "${RANK}"},
	})
	if err != nil {
		t.Fatal(err)
	}
	_, _ = feed.WriteString("hello\n")
	_ = errors.Join(in.Close(), feed.Close(), out.Close())
	got, _ := io.ReadAll(read)
	<-p.Done()
	if want := "hello 3 vt100 " + k.cfg.TaskDir + " ${RANK}\n"; string(got) != want || p.Exit().Code != 7 {
		t.Errorf("printed %q and %v, want %q and code 7", got, p.Exit(), want)
	}
}

func TestSpawn_Refusals(t *testing.T) {
	for name, change := range map[string]func(*execLane, *linkpb.Run){
		"reused lane":    func(_ *execLane, run *linkpb.Run) { run.SingleUse = false },
		"other tenant":   func(_ *execLane, run *linkpb.Run) { run.Tenant = "globex" },
		"root":           func(k *execLane, _ *linkpb.Run) { k.user = &process.Credential{} },
		"no overrides":   func(k *execLane, _ *linkpb.Run) { k.cfg.Overrides = nil },
		"only arguments": func(k *execLane, _ *linkpb.Run) { k.cfg.Overrides.Allow = []string{"args"} },
	} {
		t.Run(name, func(t *testing.T) {
			k, run := newExecLane(t)
			change(k, run)
			k.open(t, run)
			if _, err := k.extraCommands.spawn(spawnRequest{Attempt: machine.AttemptOf(run), Argv: []string{"true"}}); !errors.Is(err, launch.ErrExecForbidden) {
				t.Errorf("got %v, want ErrExecForbidden", err)
			}
		})
	}
}

func TestSpawn_LimitedAndEndedWithAttempt(t *testing.T) {
	k, run := newExecLane(t)
	request := spawnRequest{Attempt: machine.AttemptOf(run), Argv: []string{"sleep", "600"}}
	if _, err := k.extraCommands.spawn(request); !errors.Is(err, errNotRunning) {
		t.Errorf("before the attempt: %v", err)
	}
	k.open(t, run)
	var all []*extraProcess
	for range maxExtraCommands {
		p, err := k.extraCommands.spawn(request)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
	if _, err := k.extraCommands.spawn(request); !errors.Is(err, errSpawnLimit) {
		t.Errorf("over the limit: %v", err)
	}
	k.extraCommands.close(syscall.SIGTERM)
	for _, p := range all {
		<-p.Done()
	}
	if _, err := k.extraCommands.spawn(request); !errors.Is(err, errNotRunning) {
		t.Errorf("after the attempt: %v", err)
	}
}
