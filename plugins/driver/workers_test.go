package main

import (
	"strings"
	"testing"
)

// Each worker below a launcher is signalled, and the launcher is not. One worker keeps
// its file open for several settle times.
func TestCheckpointWaitsForEveryWorkerOfALauncher(t *testing.T) {
	l := newLab(t)
	c := l.script("launcher", `
		cd "$GANGD_CHECKPOINT_DIR"
		trap 'exit 1' USR1
		worker='trap "(sleep $0; echo done) > state-$LOCAL_RANK" USR1; echo up; while :; do sleep 0.05; done'
		LOCAL_RANK=0 TORCHELASTIC_ERROR_FILE=0 sh -c "$worker" 0 &
		LOCAL_RANK=1 TORCHELASTIC_ERROR_FILE=1 sh -c "$worker" 2 &
		wait`)
	l.running(c, "")
	eventually(t, "all workers are up", func() bool { return strings.Count(l.output(c.ID), "| up") == 4 })
	l.save(1, 1)
	_, files := l.commit(l.await("that it is saved", isSaved).GetSaved(), "")
	if len(files) != 4 {
		t.Fatalf("saved %v", files)
	}
	for _, f := range files {
		if f.Bytes == 0 {
			t.Errorf("%s of rank %d was saved before it was complete", f.Path, f.Rank)
		}
	}
}
