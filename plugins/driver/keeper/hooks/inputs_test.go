package hooks

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

// testLane is a hook chain for a lane with two ranks. It has only the hooks that download checkpoints and inputs.
type testLane struct {
	*launch.Chain
	downloads *Downloads
	user      *process.Credential
}

func newTestLane(t *testing.T) testLane {
	c := lane.Config{TaskDir: t.TempDir(), GPUs: make([]lane.GPU, 2)}
	log := hclog.NewNullLogger()
	noWait := func(ctx context.Context, _ *linkpb.Run) context.Context { return ctx }
	l := testLane{downloads: &Downloads{Lane: c, AwaitStore: noWait, Log: log}}
	if os.Getuid() == 0 {
		l.user = &process.Credential{UID: 65534, GID: 65534}
	}
	l.Chain = launch.NewChain("", c, l.user, log, l.downloads, Inputs{AwaitStore: noWait})
	return l
}

// order prepares a run, and returns the order for its first rank.
func (l testLane) order(t *testing.T, a machine.Dispatch) runner.Order {
	t.Helper()
	c, err := l.PrepareRun(t.Context(), a)
	if err != nil {
		t.Fatal(err)
	}
	return c.Order(0)
}

// runWithInput returns a run with an input image, and the directory of its blob store.
func runWithInput(t *testing.T) (run *linkpb.Run, blobs string) {
	t.Helper()
	blobs = t.TempDir()
	store, err := blob.Open(t.Context(), "file://"+blobs)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	a, err := store.PutContent(t.Context(), "inputs/video_1/", strings.NewReader("a red ball"), "", "image/png")
	if err != nil {
		t.Fatal(err)
	}
	return &linkpb.Run{Gang: "sea-1", Attempt: 2, BlobUrl: "file://" + blobs, Inputs: map[string]*linkpb.Artifact{
		"image": {Key: a.Key, Sha256: a.SHA256, Bytes: a.Bytes},
	}}, blobs
}

func TestInputs_AreAvailableToTheRanks(t *testing.T) {
	run, _ := runWithInput(t)
	l := newTestLane(t)
	path := l.order(t, machine.Dispatch{Run: run}).Inputs["image"]
	if content, err := os.ReadFile(path); err != nil || string(content) != "a red ball" {
		t.Errorf("%q has %q, %v", path, content, err)
	}
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if owner := info.Sys().(*syscall.Stat_t).Uid; l.user != nil && int(owner) != l.user.UID || info.Mode().Perm() != 0o600 {
		t.Errorf("the input has owner %d and mode %v, want the runner's user and 0600", owner, info.Mode())
	}
	l.CleanUpRun()
	if _, err := os.Stat(filepath.Dir(path)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the input directory remains after the run: %v", err)
	}
}

// Errors that another attempt would also get are distinguished from transient errors.
func TestInputs_ClassifiesErrors(t *testing.T) {
	for name, c := range map[string]struct {
		corrupt   func(t *testing.T, run *linkpb.Run, blobs string) error
		permanent bool
	}{
		"input is missing": {func(_ *testing.T, run *linkpb.Run, blobs string) error {
			return os.Remove(filepath.Join(blobs, run.Inputs["image"].Key))
		}, true},
		"input has other content": {func(_ *testing.T, run *linkpb.Run, blobs string) error {
			return os.WriteFile(filepath.Join(blobs, run.Inputs["image"].Key), []byte("a red bell"), 0o600)
		}, true},
		"input is too large": {func(_ *testing.T, run *linkpb.Run, _ string) error {
			run.Inputs["image"].Bytes = gang.MaxInputBytes + 1
			return nil
		}, true},
		"input name escapes the directory": {func(_ *testing.T, run *linkpb.Run, _ string) error {
			run.Inputs["../image"] = run.Inputs["image"]
			return nil
		}, true},
		"store is unavailable": {func(t *testing.T, run *linkpb.Run, _ string) error {
			file := filepath.Join(t.TempDir(), "file")
			run.BlobUrl = "file://" + file + "/blobs"
			return os.WriteFile(file, nil, 0o600)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			run, blobs := runWithInput(t)
			if err := c.corrupt(t, run, blobs); err != nil {
				t.Fatal(err)
			}
			_, err := newTestLane(t).PrepareRun(t.Context(), machine.Dispatch{Run: run})
			if err == nil || errors.Is(err, machine.ErrInput) != c.permanent {
				t.Errorf("got %v, want an error with errors.Is(err, ErrInput) = %v", err, c.permanent)
			}
		})
	}
}
