package spool

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/localsave"
)

// addTestCopy adds a copy that has one file, and the given age.
func addTestCopy(t *testing.T, spool, name string, bytes int, age time.Duration) {
	path := filepath.Join(spool, "file")
	must(t, os.WriteFile(path, make([]byte, bytes), 0o600))
	file, err := os.Open(path)
	must(t, err)
	defer file.Close()
	dir := filepath.Join(spool, "set")
	set, err := localsave.Create(dir)
	must(t, err)
	defer set.Close()
	must(t, set.Link(checkpoint.File{Content: checkpoint.Content{Bytes: int64(bytes)}}, file), set.Finish(nil), os.Remove(path))
	must(t, os.Chtimes(dir, time.Time{}, time.Now().Add(-age)))
	must(t, addCopy(spool, name, func(to string) error { return os.Rename(dir, to) }))
}

func TestCopies_AreTrimmedByAgeAndFreeSpace(t *testing.T) {
	const mib = 1 << 20
	spool := t.TempDir()
	mount(t, "tmpfs", spool, "size=20m")
	addTestCopy(t, spool, "expired", 1, 2*copyLifetime)
	addTestCopy(t, spool, "older", 3*mib, time.Hour)
	addTestCopy(t, spool, "newer", 1, time.Hour)
	addTestCopy(t, spool, "newer", 5*mib, time.Minute)
	var trimmer copyTrimmer
	for _, c := range []struct {
		used int
		want []string
	}{{0, []string{"newer", "older"}}, {9 * mib, []string{"newer"}}, {11 * mib, nil}} {
		must(t, os.WriteFile(filepath.Join(spool, "other"), make([]byte, c.used), 0o600))
		trimmer.trim(spool, time.Now())
		entries, err := os.ReadDir(filepath.Join(spool, copiesDir))
		must(t, err)
		var got []string
		for _, entry := range entries {
			got = append(got, entry.Name())
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("with %d MiB of other files, the kept copies are %q, want %q", c.used/mib, got, c.want)
		}
	}
}
