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
	wait := shellCommand("exec sleep 600", nil)
	resp, _, _ := spawn(t, request{Commands: []Command{wait, wait}, Hide: map[int][]string{0: dirs[:2], 1: dirs[2:]}})
	if len(resp.Errors) > 0 {
		t.Fatal(resp.Errors)
	}
	for pid, want := range map[int][]string{os.Getpid(): dirs, resp.PIDs[0]: dirs[2:], resp.PIDs[1]: nil} {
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
