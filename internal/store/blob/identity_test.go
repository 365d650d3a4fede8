package blob

import (
	"sync"
	"testing"
)

func TestStore_IDTellsDirectoriesApart(t *testing.T) {
	shared := t.TempDir()
	dirs := []string{shared, shared, shared, t.TempDir()}
	ids := make([]string, len(dirs))
	var agents sync.WaitGroup
	for i, dir := range dirs {
		s, err := Open(t.Context(), "file://"+dir)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		agents.Go(func() {
			var err error
			if ids[i], err = s.EnsureID(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
	agents.Wait()
	if ids[0] == "" || ids[1] != ids[0] || ids[2] != ids[0] || ids[3] == ids[0] {
		t.Errorf("three agents that share a directory, and one that does not, got %q", ids)
	}
}
