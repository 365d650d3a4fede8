package allocdir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestSize_CountsOnlyItsOwnFiles(t *testing.T) {
	base := t.TempDir()
	in := func(name string) string { return filepath.Join(base, name) }
	err := errors.Join(
		os.MkdirAll(in("a/b"), 0o700), os.WriteFile(in("outside"), make([]byte, 1000), 0o600),
		os.WriteFile(in("a/b/file"), make([]byte, 7), 0o600), os.WriteFile(in("a/sparse"), nil, 0o600), os.Truncate(in("a/sparse"), 30),
		os.Symlink(base, in("a/link")), syscall.Mkfifo(in("a/fifo"), 0o600), os.MkdirAll(in(strings.Repeat("deep/", 2*maxSizedDepth)), 0o700),
	)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := Size(base, "a"); got != 37 || err != nil {
		t.Errorf("got %d, %v; want 37", got, err)
	}
	for _, name := range []string{"a/link", "deep"} {
		if _, err := Size(base, name); err == nil {
			t.Errorf("Size(%s) succeeded, want an error", name)
		}
	}
}
