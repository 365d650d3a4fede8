package process

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestHide_AffectsOnlyLaterChildren(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	for _, dir := range dirs {
		if err := os.WriteFile(filepath.Join(dir, "file"), nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	wait := shell("exec sleep 600", nil)
	a, _, _ := spawn(t, request{Commands: []Command{wait, wait}, Hide: map[int][]string{0: dirs[:2], 1: dirs[2:]}})
	if len(a.Errors) > 0 {
		t.Fatal(a.Errors)
	}
	for pid, want := range map[int][]string{os.Getpid(): dirs, a.PIDs[0]: dirs[2:], a.PIDs[1]: nil} {
		var visible []string
		for _, dir := range dirs {
			if _, err := os.Stat(fmt.Sprintf("/proc/%d/root%s/file", pid, dir)); err == nil {
				visible = append(visible, dir)
			}
		}
		if !slices.Equal(visible, want) {
			t.Errorf("process %d sees the files in %v, want %v", pid, visible, want)
		}
	}
}
