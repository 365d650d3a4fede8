package allocdir

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestRemoveAll_StopsAtLinksAndMounts(t *testing.T) {
	base := t.TempDir()
	volume := filepath.Join(base, "volume")
	mount := filepath.Join(base, "output/run/mount")
	kept := filepath.Join(volume, "run/file")
	removed := filepath.Join(base, "output/run/file")
	if err := errors.Join(os.MkdirAll(filepath.Dir(kept), 0o755), os.MkdirAll(mount, 0o755), os.WriteFile(kept, nil, 0o600), os.WriteFile(removed, nil, 0o600),
		os.Symlink("volume", filepath.Join(base, "link")), syscall.Mount(volume, mount, "", syscall.MS_BIND, "")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Unmount(mount, syscall.MNT_DETACH) })
	if RemoveAll(base, "link/run") == nil || RemoveAll(base, "output/run") == nil {
		t.Error("an incomplete removal returned no error")
	}
	if _, err := os.Stat(kept); err != nil {
		t.Errorf("the volume lost its file: %v", err)
	}
	if _, err := os.Stat(removed); err == nil {
		t.Error("the run's file remains")
	}
	if err := RemoveAll(base, "missing/run"); err != nil {
		t.Error(err)
	}
}
