package blob

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func errorOf[T any](_ T, err error) error { return err }

func listTree(root string) (paths []string) {
	_ = filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if err == nil {
			paths = append(paths, path)
		}
		return nil
	})
	return paths
}

// newStoreWithID creates a store with the object a/b, and returns its URL with the store's ID.
func newStoreWithID(t *testing.T, root string) string {
	id, err := Identify(t.Context(), "file://"+root)
	check(t, err)
	url := WithID("file://"+root, id)
	check(t, openStore(t, url).Publish(t.Context(), "a/b", id))
	return url
}

func TestIdentify_DistinguishesDirectories(t *testing.T) {
	shared := filepath.Join(t.TempDir(), "new")
	dirs := []string{shared, shared, shared, t.TempDir()}
	ids := make([]string, len(dirs))
	var agents sync.WaitGroup
	for i, dir := range dirs {
		agents.Go(func() {
			var err error
			ids[i], err = Identify(t.Context(), "file://"+dir)
			if err != nil {
				t.Error(err)
			}
		})
	}
	agents.Wait()
	if ids[0] == "" || ids[1] != ids[0] || ids[2] != ids[0] || ids[3] == ids[0] {
		t.Errorf("three agents that share a directory, and one that does not, got the IDs %q, want only the first three equal", ids)
	}
}

func everyRequest(ctx context.Context) map[string]func(*Store) error {
	return map[string]func(*Store) error{
		"Stat":         func(s *Store) error { return errorOf(s.Stat(ctx, "a/b")) },
		"Open":         func(s *Store) error { return errorOf(s.Open(ctx, "a/b")) },
		"OpenOnce":     func(s *Store) error { return errorOf(s.OpenOnce(ctx, "a/b")) },
		"ReadRange":    func(s *Store) error { return errorOf(s.ReadRange(ctx, "a/b", 0, 1)) },
		"ReadManifest": func(s *Store) error { return s.ReadManifest(ctx, "a/b", new(string)) },
		"Keys":         func(s *Store) error { return errorOf(s.Keys(ctx, "a/")) },
		"Folders":      func(s *Store) error { return errorOf(s.Folders(ctx, "a/")) },
		"Subfolders":   func(s *Store) error { return errorOf(s.Subfolders(ctx, "a/")) },
		"Objects":      func(s *Store) error { return errorOf(s.Objects(ctx, "a/")) },
		"Range":        func(s *Store) error { return errorOf(s.Range(ctx, Range{Folder: "a/", Limit: 1})) },
		"Publish":      func(s *Store) error { return s.Publish(ctx, "c/published", 1) },
		"PutContent": func(s *Store) error {
			return errorOf(s.PutContent(ctx, "c/", strings.NewReader("x"), "", "text/plain"))
		},
		"Replace": func(s *Store) error { return s.Replace(ctx, "c/replaced", nil, "text/plain") },
		"Mark":    func(s *Store) error { return s.Mark(ctx, "c/marked") },
		"Remove":  func(s *Store) error { return s.Remove(ctx, "a/c") },
		"Tidy":    func(s *Store) error { return s.Tidy(ctx, "a/") },
	}
}

func TestStore_WrongDirectoryIsAnOutage(t *testing.T) {
	requests := everyRequest(t.Context())
	for name, replace := range map[string]func(root string){
		"no directory":      func(string) {},
		"empty mount point": func(root string) { check(t, os.Mkdir(root, 0o700)) },
		"another store":     func(root string) { newStoreWithID(t, root) },
	} {
		root := filepath.Join(t.TempDir(), "store")
		url := newStoreWithID(t, root)
		early := openStore(t, url)
		check(t, os.Rename(root, root+".away"))
		replace(root)
		before := listTree(root)
		late := openStore(t, url)
		for request, do := range requests {
			for _, s := range []*Store{early, late} {
				if err := do(s); !errors.Is(err, ErrWrongStore) || errors.Is(err, ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
					t.Errorf("%s: %s returned %v, want only ErrWrongStore", name, request, err)
				}
			}
		}
		if after := listTree(root); !slices.Equal(before, after) {
			t.Errorf("%s: the directory changed from %v to %v", name, before, after)
		}
		check(t, errors.Join(os.RemoveAll(root), os.Rename(root+".away", root)))
		for request, do := range requests {
			if err := do(late); err != nil {
				t.Errorf("%s: %s after the mount: %v", name, request, err)
			}
		}
	}
}

func TestStore_UnmountedDuringUpload(t *testing.T) {
	root := filepath.Join(t.TempDir(), "store")
	s := openStore(t, newStoreWithID(t, root))
	gates := 0
	outages := 0
	ctx := WithWriteGate(t.Context(), func(context.Context) error {
		gates++
		if gates == 2 { // the second call comes after the last byte
			return errors.Join(os.Rename(root, root+".away"), os.Mkdir(root, 0o700))
		}
		return nil
	})
	ctx = WithOutageWait(ctx, func(err error) {
		if err != nil {
			outages++
			check(t, errors.Join(os.Remove(root), os.Rename(root+".away", root))) // fails unless the mount point is empty
		}
	})
	a, err := s.PutContent(ctx, "c/", strings.NewReader("result"), "", "text/plain")
	check(t, errors.Join(err, s.Fetch(ctx, a, io.Discard)))
	if outages != 1 {
		t.Errorf("%d outages, want 1", outages)
	}
}

func TestWalk_UnreadableDirectoryIsNotEmpty(t *testing.T) {
	root := t.TempDir()
	check(t, os.Symlink("a", filepath.Join(root, "a"))) // a loop, which even root cannot read
	if keys, err := openStore(t, "file://"+root).Keys(t.Context(), "a/b/"); err == nil {
		t.Errorf("Keys listed %v, want an error", keys)
	}
}
