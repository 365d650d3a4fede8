package destination

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestPublish_ToNewAndEmptyDirectories(t *testing.T) {
	for _, path := range []string{".", "../empty", "../link", "../link/", "../new", "../new/", "../new/parents/too"} {
		t.Run(path, func(t *testing.T) {
			t.Chdir(t.TempDir())
			must(t, errors.Join(os.Mkdir("current", 0o755), os.Mkdir("empty", 0o755), os.Symlink("empty", "link")))
			t.Chdir("current")

			dir, err := StagingDir(path)
			must(t, err)
			tree := StagingName(dir)
			must(t, os.CopyFS(tree, fstest.MapFS{"runs/model": {}}))
			_, err = Publish(tree, path, "train-1")
			must(t, err)

			_, err = os.Stat(filepath.Join(path, "runs/model"))
			must(t, err)
			if entries, _ := os.ReadDir(path); len(entries) != 2 || !IsDownload(path) {
				t.Errorf("the destination contains %v, want only runs and the marker", entries)
			}
		})
	}
}

func TestPublish_OverwritesNothing(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, os.CopyFS(".", fstest.MapFS{"tree/model": {}, "full/model": {}}))
	for _, path := range []string{"full", "full/model"} {
		if _, err := Publish("tree", path, "train-1"); !errors.Is(err, ErrOccupied) {
			t.Errorf("%s: got %v, want ErrOccupied", path, err)
		}
	}
}

func TestPublish_LeavesDownloadedCodeInPlace(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, os.CopyFS(".", fstest.MapFS{"project/train.py": {}, "output/model": {}}))
	_, err := Publish("project", "work", "train-1")
	must(t, errors.Join(err, MarkAsCode("work")))
	if _, err := Publish("output", "work", "train-2"); !errors.Is(err, ErrOccupied) {
		t.Errorf("got %v, want ErrOccupied", err)
	}
	_, err = os.Stat("work/train.py")
	must(t, err)
}
