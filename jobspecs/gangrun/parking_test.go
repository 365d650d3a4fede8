package gangrun

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/gangd/gangd/internal/node/runner"
)

// The Python tests cover the behavior of parking. This test checks the runner's messages against their Go types,
// without PyTorch.
func TestParking_Messages(t *testing.T) {
	t.Parallel()
	cmd := scriptCommand(t, fakeTorch, "testdata/parked.py")
	cmd.Env = append(cmd.Env, runner.EnvParking+"=1")
	l := connect(t, cmd)
	model := runner.Model{Name: "wan", Version: "sha256:1", Dir: t.TempDir()}
	if err := os.WriteFile(filepath.Join(model.Dir, "weights"), []byte("/first"), 0o644); err != nil {
		t.Fatal(err)
	}
	exchange := func(request, want runner.Message) {
		t.Helper()
		l.send(request)
		if got := l.receive(); got != want {
			t.Fatalf("%+v was answered with %+v, want %+v\n%s", request, got, want, l.log())
		}
	}

	l.send(runner.Load{ID: 1, Model: model, MaxBytes: 1, SharedDir: t.TempDir()})
	refusal, _ := receiveUntil[runner.ModelError](l)
	if refusal.ID != 1 || refusal.Class != runner.ClassTooLarge {
		t.Fatalf("got %+v, want class %s", refusal, runner.ClassTooLarge)
	}
	exchange(runner.Evict{ID: 1}, runner.Evicted{ID: 1})
	exchange(runner.Load{ID: 2, Model: model, MaxBytes: refusal.Bytes, SharedDir: t.TempDir()}, runner.Loaded{ID: 2})
	exchange(runner.Wake{ID: 2}, runner.Ready{ID: 2, ModelDigest: model.Version, ResumeShards: "all"})
	l.send(l.newOrder(1))
	if result, _ := receiveUntil[runner.Result](l); result.Path != "/first" {
		t.Errorf("the run returned %+v, want the model's text", result)
	}
	exchange(runner.Evict{ID: 2}, runner.Evicted{ID: 2})
	exchange(runner.Load{ID: 3, Model: model}, runner.Loaded{ID: 3})
	l.send(runner.Drain{})
	if code := l.awaitExit(); code != 0 {
		t.Errorf("exit code %d\n%s", code, l.log())
	}
}
