package blob

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestDirectoriesInheritTheOwnerOfTheStore(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o022))
	root, uid, gid := t.TempDir(), os.Getuid(), os.Getgid()
	if uid == 0 {
		uid, gid = 4750, 4751
	}
	if err := errors.Join(os.Chown(root, uid, gid), os.Chmod(root, 0o777)); err != nil {
		t.Fatal(err)
	}
	s, err := Open(t.Context(), "file://"+root)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := errors.Join(s.Publish(t.Context(), "results/g/result", 1), s.Replace(t.Context(), "logs/g/0", nil, "")); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{partialDir, "results", "results/g", "logs", "logs/g"} {
		var got syscall.Stat_t
		if err := syscall.Stat(filepath.Join(root, dir), &got); err != nil {
			t.Fatal(err)
		}
		if int(got.Uid) != uid || int(got.Gid) != gid || got.Mode&0o777 != 0o775 {
			t.Errorf("%s: %d:%d mode %o, want %d:%d mode 775", dir, got.Uid, got.Gid, got.Mode&0o777, uid, gid)
		}
	}
}
