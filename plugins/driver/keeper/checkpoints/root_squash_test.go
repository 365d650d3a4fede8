package checkpoints

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/cgroup"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

var testUser = &process.Credential{UID: 54321, GID: 54321}

// squashRoot repeats the test in a child process in which root has no privileges over files, as on NFS with
// root_squash. It returns a checkpoint_dir in the child, and "" in the parent.
func squashRoot(t *testing.T, owner int, mode os.FileMode) string {
	const variable = "GANGD_TEST_SQUASHED"
	if dir := os.Getenv(variable); dir != "" {
		return dir
	}
	dir, err := os.MkdirTemp("/tmp", "squashed") // TMPDIR may be private
	check(t, err)
	defer os.RemoveAll(dir)
	check(t, errors.Join(os.Chown(dir, owner, owner), os.Chmod(dir, mode)))
	cmd := exec.Command("setpriv", "--bounding-set=-chown,-dac_override,-dac_read_search,-fowner", os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), variable+"="+dir)
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, output)
	}
	return ""
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func sharedUploader(dir string, post func(machine.Event)) *Uploader {
	settings := taskconfig.DefaultCheckpoint()
	settings.SharedDir = dir
	settings.Settle = 50 * time.Millisecond
	return &Uploader{
		Lane: lane.Config{GPUs: make([]lane.GPU, 1), Checkpoint: settings},
		Post: post, Log: hclog.NewNullLogger(), Processes: func() []int { return nil },
	}
}

func TestRootSquash_WorksInTheUsersOwnDirectory(t *testing.T) {
	dir := squashRoot(t, testUser.UID, 0o700)
	if dir == "" {
		return
	}
	uploaded := make(chan machine.Uploaded, 1)
	var u *Uploader
	u = sharedUploader(dir, func(e machine.Event) {
		switch e := e.(type) {
		case machine.SaveObserved:
			if e.Written && e.Waiting == "" {
				u.Release(machine.Release{Version: e.Version})
			}
		case machine.Uploaded:
			uploaded <- e
		}
	})
	spawner, err := process.NewSpawner(cgroup.Group{})
	check(t, err)
	task := taskdir.Dir{Path: t.TempDir(), User: testUser}
	blobs := "file://" + t.TempDir()
	for i, script := range []string{"echo 1 >state", "test -s state && echo 2 >>state"} {
		run := &linkpb.Run{Gang: "sea-1", Attempt: uint32(i + 1), World: 1, BlobUrl: blobs}
		if i > 0 {
			run.Resume = "unused, because the directory exists"
		}
		restored, err := Restore(t.Context(), u.Lane, task, machine.Dispatch{Run: run}, nil)
		check(t, err)
		dirs, err := u.OpenDirs(t.Context(), task, run, restored)
		check(t, err)
		path := dirs.Expose(spawner, 0, false)[EnvDir]
		if !strings.HasPrefix(path, checkpointMount) {
			t.Errorf("the directory is not mounted: %s", path)
		}
		prepared, err := spawner.Prepare(process.Command{
			Path: "/bin/sh", Argv: []string{"sh", "-c", "cd " + path + " && " + script + " && exec sleep 600"}, Dir: "/", Credential: testUser,
		})
		check(t, err)
		rank, err := prepared.Start(nil, nil)
		check(t, err)
		for dirs.fileChanges.Load()+dirs.logChanges.Load() == 0 && !rank.Exited() { // until the background scan sees the write
			time.Sleep(time.Millisecond)
		}
		u.Collect(t.Context(), machine.Collect{Run: run, Step: 1}, []*process.Child{rank})
		if e := <-uploaded; e.Err != nil || e.Shard == nil {
			t.Errorf("attempt %d saved %v: %v", i+1, e.Shard, e.Err)
		}
		check(t, rank.Signal(syscall.SIGKILL))
		u.CloseDirs()
	}
	check(t, testUser.Do(func() error {
		state, err := os.ReadFile(filepath.Join(dir, "sea-1/checkpoint/state"))
		if string(state) != "1\n2\n" {
			t.Errorf("the attempts wrote %q", state)
		}
		return err
	}))
}

func TestRootSquash_FailsOnceInAnotherUsersDirectory(t *testing.T) {
	for name, mode := range map[string]os.FileMode{"private": 0o700, "readable": 0o755, "writable": 0o777} {
		t.Run(name, func(t *testing.T) {
			dir := squashRoot(t, testUser.UID+1, mode)
			if dir == "" {
				return
			}
			task := taskdir.Dir{Path: t.TempDir(), User: testUser}
			run := &linkpb.Run{Gang: "sea-1", Attempt: 1, World: 1}
			_, err := sharedUploader(dir, nil).OpenDirs(t.Context(), task, run, Restored{})
			if !errors.Is(err, machine.ErrInput) { // ErrInput is not retried
				t.Fatalf("got %v, want ErrInput", err)
			}
			for _, want := range []string{dir, "with root_squash", "no_root_squash", "UID 54321"} {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("%q lacks %q", err, want)
				}
			}
		})
	}
}
