package allocdir

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestClearMountPoints_LeavesOnlyNomadsMounts(t *testing.T) {
	d, outside := Dir(t.TempDir()), t.TempDir()
	_, err := d.MakeTemp()
	err = errors.Join(err, os.MkdirAll(d.join("task/alloc"), 0o755), os.Mkdir(d.join("task/secrets"), 0o755),
		unix.Mount("tmpfs", d.join("task/secrets"), "tmpfs", 0, ""))
	t.Cleanup(func() { _ = unix.Unmount(d.join("task/secrets"), 0) })
	for _, name := range []string{"alloc/logs", "dev", "proc", "private"} {
		err = errors.Join(err, os.Symlink(outside, d.join("task", name)))
	}
	if err := errors.Join(err, d.ClearMountPoints("task"), d.ClearMountPoints("task")); err != nil {
		t.Fatal(err)
	}
	if left, _ := os.ReadDir(d.join("task")); len(left) != 1 || left[0].Name() != "secrets" {
		t.Errorf("the task directory has %v, want only secrets", left)
	}
}
