package command

import (
	"os"
	"testing"
	"testing/fstest"
)

func TestCheckDestination(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.CopyFS(".", fstest.MapFS{"full/file": {}, "empty": {Mode: os.ModeDir}}); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string][2]bool{ // usable for any output, and for a directory
		"new": {true, true}, "new/": {true, true}, "empty": {true, true}, "full/file": {true, false},
		"full": {}, ".": {}, "full/file/new": {},
	} {
		if got := [2]bool{checkDestination(path, false) == nil, checkDestination(path, true) == nil}; got != want {
			t.Errorf("%s: usable %v, want %v", path, got, want)
		}
	}
	if entries, _ := os.ReadDir("."); len(entries) != 2 {
		t.Errorf("the checks left %v", entries)
	}
}
