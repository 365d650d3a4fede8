package resize_test

import (
	"testing"
	"time"

	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

func TestGrow_WaitsUntilFrequentDraftsStop(t *testing.T) {
	const lastDraft = 30*time.Minute + 39*8*time.Minute
	s := OnNodes(4)
	s.Gang("training", "red", 32, 0, 3*Day, Background, `elastic = { "24" = "94h", "32" = "72h" }`, Checkpoint(30*time.Minute, 30*time.Second, 2*time.Minute))
	s.Drafts(40, 30*time.Minute, 8*time.Minute)
	h := s.Run(t, 8*time.Hour)
	h.AllStartWithin("draft", time.Minute)
	h.Holds("red", lastDraft-time.Minute, 24)
	h.Holds("red", lastDraft+time.Hour+Review, 32)
	restarts := len(h.Gangs["training"].Attempts) - 1
	if restarts > 12 {
		t.Errorf("the training restarted %d times for 40 drafts, want at most 12", restarts)
	}
}

func TestGrow_ResumesBetweenRareDrafts(t *testing.T) {
	s := OnNodes(4)
	s.Gang("training", "red", 32, 0, 3*Day, Background, `elastic = { "24" = "94h", "32" = "72h" }`, SavesIn30s)
	s.Drafts(4, time.Hour, 3*time.Hour)
	s.Run(t, 12*time.Hour).Holds("red", 10*time.Hour+Review, 32)
}
