package main

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

func TestLane_StaysWarmAfterARefusalOrACancel(t *testing.T) {
	for _, action := range []string{"fail", "escape", "wait"} {
		t.Run(action, func(t *testing.T) {
			l := newLab(t)
			c := l.task("serve", "")
			l.startGang(c, action)
			pids := l.pids(c.ID)
			if action == "wait" {
				l.order(&linkpb.KeeperOrder{Order: &linkpb.KeeperOrder_Yield{Yield: &linkpb.Yield{
					Gang: "sea-1", Attempt: 1, WithinMillis: uint32(waitTimeout.Milliseconds()),
				}}})
			}
			if ended := l.awaitReport("the Ended report", isEnded).GetEnded(); ended.Outcome != linkpb.Outcome_OUTCOME_YIELDED || ended.Closing {
				t.Fatalf("unexpected Ended report: %v", ended)
			}
			l.runWith(2, `{"do":"wait"}`, "")
			l.awaitReport("the next run", func(r *linkpb.KeeperReport) bool { return r.GetAccepted().GetAttempt() == 2 })
			if now := l.pids(c.ID); len(now) != 2 || !slices.Equal(now, pids) {
				t.Errorf("the ranks are %v, want %v", now, pids)
			}
			dirs, _ := filepath.Glob(filepath.Join(c.AllocDir, "*/local/*/sea-1-*"))
			if len(dirs) == 0 || slices.ContainsFunc(dirs, func(dir string) bool { return filepath.Base(dir) != "sea-1-2" }) {
				t.Errorf("the next run sees %v, want only its own directories", dirs)
			}
		})
	}
}
