package upload

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/fstest"

	"github.com/gangd/gangd/internal/credential"
	"github.com/gangd/gangd/internal/gang"
)

func TestLocalFiles_ResolvesFilesAndDirectories(t *testing.T) {
	dir := t.TempDir()
	err := errors.Join(
		os.CopyFS(dir, fstest.MapFS{
			"src/a.py": {}, "src/pkg/b.py": {}, "src/.env": {}, "src/.git/config": {}, "src/__pycache__/a.pyc": {},
			"empty/.keep": {}, "linked/a": {}, "large": {},
		}),
		os.Symlink("../src/.env", filepath.Join(dir, "linked/b")),
		os.Truncate(filepath.Join(dir, "large"), gang.MaxFileBytes+1),
	)
	if err != nil {
		t.Fatal(err)
	}
	for local, want := range map[string][]string{
		"src": {"x/a.py", "x/pkg/b.py"}, "src/.env": {"x"}, "linked/b": {"x"},
		"missing": nil, "empty": nil, "linked": nil, "large": nil,
	} {
		ids, err := NewLocalFiles(filepath.Join(dir, "g.hcl"), credential.NewFinder(nil, nil)).resolve("x", local)
		if got := slices.Sorted(maps.Keys(ids)); !slices.Equal(got, want) || (err == nil) != (want != nil) {
			t.Errorf("%s: got %q, %v; want %q", local, got, err, want)
		}
	}
}
