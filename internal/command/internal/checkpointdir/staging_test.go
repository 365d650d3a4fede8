package checkpointdir

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/destination"
)

type files = []client.CheckpointFile

// file returns the entry of a regular file. Its digest is the content itself, so that fetch can serve it.
func file(name, text string) client.CheckpointFile {
	return client.CheckpointFile{Path: name, Type: client.FileRegular, Mode: 0o644, SHA256: text, Bytes: int64(len(text))}
}

func symlink(name, target string) client.CheckpointFile {
	return client.CheckpointFile{Path: name, Type: client.FileSymlink, Target: target}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func moveTo(target string) func(tree string) error {
	return func(tree string) error {
		_, err := destination.Publish(tree, target, "train-1")
		return err
	}
}

func open(t *testing.T, target string) *Staging {
	s, err := Open(target)
	must(t, err)
	t.Cleanup(s.Close)
	return s
}

// fetch stages the files of a list, and returns the number of bytes that were missing.
func fetch(t *testing.T, s *Staging, list files) int64 {
	var sent atomic.Int64
	must(t, s.Fetch(t.Context(), list, func(_ context.Context, f client.CheckpointFile, local io.ReadWriter) error {
		have, readErr := io.ReadAll(local)
		n, err := io.WriteString(local, f.SHA256[len(have):])
		sent.Add(int64(n))
		return errors.Join(readErr, err)
	}))
	return sent.Load()
}

func TestFetch_ContinuesUnlessCorrupt(t *testing.T) {
	for failure, missing := range map[error]int64{io.ErrUnexpectedEOF: 4, client.ErrChecksum: 7} {
		target := t.TempDir()
		list := files{file("a", "frozen"), file("b", "weights")}
		s := open(t, target)
		fetch(t, s, files{list[0], file("b", "obsolete")})
		err := s.Fetch(t.Context(), list, func(_ context.Context, _ client.CheckpointFile, local io.ReadWriter) error {
			_, err := io.WriteString(local, "wei")
			return errors.Join(err, failure)
		})
		s.Close()
		sent := fetch(t, open(t, target), list)
		if staged, _ := os.ReadDir(s.Path()); !errors.Is(err, failure) || sent != missing || len(staged) != len(list) {
			t.Errorf("after %v: fetched %d bytes, want %d; staged: %v", err, sent, missing, staged)
		}
	}
}

func TestOpen_RefusesTargetInUse(t *testing.T) {
	busy, full := t.TempDir(), t.TempDir()
	open(t, busy)
	must(t, os.WriteFile(filepath.Join(full, "file"), nil, 0o644))
	must(t, os.Symlink(full, filepath.Join(full, "linked"+stagingSuffix)))
	for _, target := range []string{busy, full, filepath.Join(full, "file"), filepath.Join(full, "linked")} {
		if _, err := Open(target); err == nil {
			t.Errorf("Open accepted the target %s, want an error", target)
		}
	}
}

func TestPublish_SetsAttributesOfEachEntry(t *testing.T) {
	target := t.TempDir()
	list := files{{Path: "d", Type: client.FileDirectory, Mode: 0o550}, file("d/a", "equal"), file("d/b", "equal"), symlink("d/c", "a"), symlink("d/out", "../..")}
	list[1].Mode = 0o4500
	for i := range list {
		list[i].Modified = int64(i+1) * 1e9
	}
	s := open(t, target)
	fetch(t, s, list)
	omitted, err := s.Publish(t.Context(), list, moveTo(target))
	must(t, err)
	for i, mode := range []fs.FileMode{fs.ModeDir | 0o750, 0o500, 0o644, fs.ModeSymlink | 0o777} {
		info, err := os.Lstat(filepath.Join(target, list[i].Path))
		must(t, err)
		if info.Mode() != mode || info.ModTime().UnixNano() != list[i].Modified {
			t.Errorf("%+v became %s", list[i], fs.FormatFileInfo(info))
		}
	}
	if _, err := os.Lstat(filepath.Join(target, "d/out")); err == nil || len(omitted) != 1 {
		t.Errorf("omitted %v, want only the link d/out", omitted)
	}
}

func TestPublish_RefusesInvalidList(t *testing.T) {
	for name, list := range map[string]files{
		"parent path":         {file("../a", "x")},
		"absolute path":       {file("/a", "x")},
		"duplicate":           {file("a", "x"), file("a", "y")},
		"entry below a link":  {symlink("a", "."), symlink("a/b", "..")},
		"hard link to a link": {symlink("d/a", ".."), {Path: "e", Type: client.FileHardLink, Target: "d/a"}},
		"unknown type":        {{Path: "a", Type: "pipe"}},
	} {
		target := filepath.Join(t.TempDir(), "new")
		s := open(t, target)
		fetch(t, s, list)
		_, err := s.Publish(t.Context(), list, moveTo(target))
		if _, missing := os.Lstat(target); err == nil || missing == nil {
			t.Errorf("%s was published: %v", name, err)
		}
	}
}

func TestPublish_AppliesTheUmask(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o077))
	target := t.TempDir()
	list := files{file("model.pt", "weights")}
	s := open(t, target)
	fetch(t, s, list)
	_, err := s.Publish(t.Context(), list, moveTo(target))
	must(t, err)
	info, err := os.Stat(filepath.Join(target, "model.pt"))
	must(t, err)
	if info.Mode() != 0o600 {
		t.Errorf("the file's mode is %v, want 0600", info.Mode())
	}
}
