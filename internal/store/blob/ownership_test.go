package blob

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestDirectory_SubfoldersInheritOwnerOfStore(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o022))
	root := t.TempDir()
	uid := os.Getuid()
	gid := os.Getgid()
	if uid == 0 {
		uid = 4750
		gid = 4751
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

func TestIdentify_RestrictsAccessToANewStore(t *testing.T) {
	for name, c := range map[string]struct {
		entry         string
		before, after os.FileMode
	}{
		"made with mkdir":     {"", 0o755, 0o700},
		"a new file system":   {"lost+found", 0o755, 0o700},
		"opened before":       {partialDir, 0o755, 0o700},
		"a group of writers":  {"", os.ModeSetgid | 0o775, os.ModeSetgid | 0o770},
		"open to all":         {"", 0o777, 0o770},
		"for root_squash":     {"", os.ModeSetgid | 0o770, os.ModeSetgid | 0o770},
		"a group for backups": {"", 0o750, 0o750},
		"has other content":   {"datasets", 0o755, 0o755},
	} {
		root := t.TempDir()
		if err := errors.Join(os.MkdirAll(filepath.Join(root, c.entry), 0o755), os.Chmod(root, c.before)); err != nil {
			t.Fatal(err)
		}
		_, identifyErr := Identify(t.Context(), "file://"+root)
		info, err := os.Stat(root)
		if err := errors.Join(identifyErr, err); err != nil {
			t.Fatal(err)
		}
		if got := info.Mode() &^ os.ModeDir; got != c.after {
			t.Errorf("%s: mode %v, want %v", name, got, c.after)
		}
	}
}
