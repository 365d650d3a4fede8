package cgroup

import (
	"os"
	"path/filepath"
	"testing"
)

func TestUnreclaimableBytes_BothVersions(t *testing.T) {
	dir := t.TempDir()
	stat := "anon 5000\nshmem 6000\nactive_anon 1\ninactive_anon 2\nunevictable 4\nactive_file 7000\nslab_unreclaimable 8\n" +
		"total_active_anon 100\ntotal_inactive_anon 200\ntotal_inactive_file 8000\n"
	if err := os.WriteFile(filepath.Join(dir, "memory.stat"), []byte(stat), 0o600); err != nil {
		t.Fatal(err)
	}
	for g, want := range map[Group]int64{{V2: dir, Memory: dir}: 15, {Memory: dir}: 300} {
		if got, err := g.UnreclaimableBytes(); got != want || err != nil {
			t.Errorf("%+v: got %d, %v; want %d", g, got, err, want)
		}
	}
}
