package keeper

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
)

func TestReplacedOutputDirectoryIsNotStored(t *testing.T) {
	run := &linkpb.Run{Gang: "sea-1", Attempt: 1}
	run.BlobUrl = "file://" + t.TempDir()
	for name, replace := range map[string]func(path string) error{
		"link":          func(path string) error { return os.Symlink("../../other", path) },
		"dangling link": func(path string) error { return os.Symlink("missing", path) },
		"FIFO":          func(path string) error { return syscall.Mkfifo(path, 0o600) },
		"link as parent": func(path string) error {
			return errors.Join(os.Remove(filepath.Dir(path)), os.Symlink("../other", filepath.Dir(path)))
		},
	} {
		task := t.TempDir()
		err := errors.Join(os.MkdirAll(filepath.Join(task, filepath.Join("other", taskdir.RunName(run), "content")), 0o755), os.MkdirAll(filepath.Join(task, taskdir.Output), 0o755),
			replace(filepath.Join(task, taskdir.RunOutput(run))))
		if err != nil {
			t.Fatal(err)
		}
		const emptyArchive = 1024
		stored, err := storeOutput(t.Context(), run, []taskdir.OutputDir{{Base: task, Name: taskdir.RunOutput(run)}}, task)
		if err != nil || stored.GetBytes() != emptyArchive || stored.GetWarning() == "" {
			t.Errorf("%s: stored %v, error %v", name, stored, err)
		}
	}
}
