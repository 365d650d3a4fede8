package main

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// Each worker below a launcher is signalled, and the launcher is not. One worker keeps
// its file open for several settle times.
func TestSave_WaitsForEveryWorkerOfALauncher(t *testing.T) {
	l := newLab(t)
	c := l.wrappedScriptTask("launcher", `
		cd "$GANGD_CHECKPOINT_DIR"
		trap 'exit 1' USR1
		worker='trap "(sleep $0; echo done) > state-$LOCAL_RANK" USR1; echo up; while :; do sleep 0.05; done'
		LOCAL_RANK=0 TORCHELASTIC_ERROR_FILE=0 sh -c "$worker" 0 &
		LOCAL_RANK=1 TORCHELASTIC_ERROR_FILE=1 sh -c "$worker" 2 &
		wait`)
	l.startGang(c, "")
	eventually(t, "all workers are up", func() bool { return strings.Count(l.output(c.ID), "| up") == 4 })
	_, files := l.commit(l.saveBySignal(), "")
	if len(files) != 4 {
		t.Fatalf("got checkpoint files %v, want 4", files)
	}
	for _, f := range files {
		if f.Bytes == 0 {
			t.Errorf("%s of rank %d was saved before it was complete", f.Path, f.Rank)
		}
	}
}

// A program may propagate the save signal among its ranks, so a rank can save and exit before the keeper signals it.
func TestSave_CountsIfItPrecedesTheSignal(t *testing.T) {
	l := newLab(t)
	c := l.wrappedScriptTask("early", `trap 'exit 0' USR1; echo 7 > "$GANGD_CHECKPOINT_DIR/state"; echo up; while :; do sleep 0.05; done`)
	l.startGang(c, "")
	eventually(t, "both ranks are up", func() bool { return strings.Count(l.output(c.ID), "| up") == 2 })
	l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Save{Save: &linkpb.Save{Gang: "sea-1", Attempt: 1, AtStep: 1, Hold: true, Barrier: true}}})
	status := l.awaitReport("a save status with exited ranks", func(r *linkpb.KeeperReport) bool { return r.GetSaveStatus().GetExited() }).GetSaveStatus()
	if !status.Written || status.Waiting != "" {
		t.Errorf("unexpected save status: %v", status)
	}
}
