package process

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestWorldWritableDirs(t *testing.T) {
	root := t.TempDir()
	at := func(name string) string { return filepath.Join(root, name) }
	for _, name := range []string{"crash", "lib/php/sessions", "nfs", "private/open", "volume/inside", "holds", "a/b/c/too-deep"} {
		if err := os.MkdirAll(at(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(at(name), 0o777); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Chmod(at("private"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("nfs", at("link")); err != nil {
		t.Fatal(err)
	}
	s := dirSearch{except: []string{"", at("volume"), at("holds/checkpoints")}, types: map[string]string{at("nfs"): "nfs4", at("crash"): "xfs"}}
	s.visit(root, 0)
	slices.Sort(s.found)
	if want := []string{at("crash"), at("lib/php/sessions")}; !slices.Equal(s.found, want) {
		t.Errorf("found %q, want %q", s.found, want)
	}
}
