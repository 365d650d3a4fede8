package devcluster

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func TestDataDir_SurvivesWorkdirRemoval(t *testing.T) {
	path := filepath.Join(t.TempDir(), `my "data"`)
	data, err := openDataDir(path)
	must(t, err)
	first, err := newWorkdir(Ports{}, data)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(first.path, "blob", "result"), []byte("weights"), 0o644))

	// The lock is held for as long as the servers may run, even if gangd dev is killed.
	data.close()
	_, err = openDataDir(path)
	requireMentions(t, err, "another cluster is using it")
	must(t, first.remove(false))

	data, err = openDataDir(path)
	must(t, err)
	defer data.close()
	second, err := newWorkdir(Ports{}, data)
	must(t, err)
	result, err := os.ReadFile(filepath.Join(second.path, "blob", "result"))
	if err != nil || string(result) != "weights" {
		t.Errorf("the second run reads %q, %v", result, err)
	}
	must(t, second.remove(false))

	project := filepath.Dir(path)
	output(t, exec.Command("git", "init", project))
	if untracked := output(t, exec.Command("git", "-C", project, "status", "--short")); untracked != "" {
		t.Errorf("a git repository that contains the data directory would include %s", untracked)
	}
}

func TestDataDir_IsClosedToOtherUsers(t *testing.T) {
	path := t.TempDir()
	must(t, os.Chmod(path, 0o777))
	data, err := openDataDir(path)
	must(t, err)
	defer data.close()
	info, err := os.Stat(path)
	must(t, err)
	if mode := info.Mode().Perm(); mode != 0o700 {
		t.Errorf("the data directory has mode %o, want 700", mode)
	}
}

func TestDataDir_LeavesAForeignDirectoryAlone(t *testing.T) {
	path := t.TempDir()
	must(t, os.Chmod(path, 0o755))
	must(t, os.WriteFile(filepath.Join(path, "train.py"), nil, 0o644))
	_, err := openDataDir(path)
	requireMentions(t, err, path, "not empty", "-data-dir")
	entries, err := os.ReadDir(path)
	must(t, err)
	info, err := os.Stat(path)
	must(t, err)
	if len(entries) != 1 || info.Mode().Perm() != 0o755 {
		t.Errorf("the directory has entries %v and mode %v, want it unchanged", entries, info.Mode())
	}
}

func TestDataDir_ContinuesUnfinishedUploads(t *testing.T) {
	data, err := openDataDir(t.TempDir())
	must(t, err)
	defer data.close()
	first, err := newWorkdir(Ports{}, data)
	must(t, err)
	spool := filepath.Join(first.path, "client-0/data/alloc/.gangd-partial-output")
	link := filepath.Join(first.path, "client-0/state/partial-output")
	must(t, os.MkdirAll(filepath.Join(spool, "entry"), 0o700))
	must(t, os.MkdirAll(filepath.Dir(link), 0o700))
	must(t, os.Symlink(spool, link))
	must(t, os.WriteFile(filepath.Join(spool, "entry/run.json"), nil, 0o600))
	requireMentions(t, first.remove(false), "not yet in", first.path, "start the cluster again")

	// The next run is killed with its cleaner.
	killed, err := newWorkdir(Ports{}, data)
	must(t, err)
	must(t, killed.cleaner.Process.Kill())
	requireMentions(t, killed.cleaner.Wait(), "killed")

	second, err := newWorkdir(Ports{}, data)
	must(t, err)
	// The driver deletes an entry that it has uploaded.
	must(t, os.Remove(filepath.Join(second.path, "client-0/state/partial-output/entry/run.json")))
	must(t, second.remove(false))
	if _, err := os.Stat(first.path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("%s remains: %v", first.path, err)
	}
}
