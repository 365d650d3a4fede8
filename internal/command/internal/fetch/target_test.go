package fetch

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/fstest"
)

func TestCheckDestination(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.CopyFS(".", fstest.MapFS{"full/file": {}, "empty": {Mode: os.ModeDir}}); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string][2]bool{ // whether the path is usable for any output, and for a directory
		"new": {true, true}, "new/": {true, true}, "empty": {true, true}, "full/file": {true, false},
		"full": {}, ".": {}, "full/file/new": {},
	} {
		if got := [2]bool{CheckDestination(path, false) == nil, CheckDestination(path, true) == nil}; got != want {
			t.Errorf("%s: usable %v, want %v", path, got, want)
		}
	}
	if entries, _ := os.ReadDir("."); len(entries) != 2 {
		t.Errorf("after the checks the directory contains %v, want only the two original entries", entries)
	}
}

func TestDownloads_HaveTheModesOfOrdinaryFiles(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0))
	for _, umask := range []fs.FileMode{0o022, 0o077} {
		syscall.Umask(int(umask))
		dir := t.TempDir()
		err := errors.Join(
			target{path: filepath.Join(dir, "video.mp4")}.writeFile(func(io.Writer) error { return nil }),
			target{path: filepath.Join(dir, "results")}.writeDirectory(func(*os.Root) error { return nil }),
		)
		if err != nil {
			t.Fatal(err)
		}
		for name, want := range map[string]fs.FileMode{"video.mp4": 0o666 &^ umask, "results": 0o777 &^ umask} {
			info, err := os.Stat(filepath.Join(dir, name))
			if err != nil {
				t.Fatal(err)
			}
			if info.Mode().Perm() != want {
				t.Errorf("with umask %03o, %s has mode %03o, want %03o", umask, name, info.Mode().Perm(), want)
			}
		}
	}
}
