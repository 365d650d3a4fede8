package sim_test

import (
	"os"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

// localSave and upload are the times that a checkpoint of 200 GB takes at the default bandwidths.
const (
	localSave = 66667 * time.Millisecond
	upload    = 400 * time.Second
	rounding  = time.Second

	large  = `checkpoint_size = "190735MiB"; checkpoint {}`
	shared = `checkpoint_size = "190735MiB"; checkpoint { layout = "shared" }`
)

func checkAbout(t *testing.T, what string, got, want time.Duration) {
	t.Helper()
	if (got - want).Abs() > rounding {
		t.Errorf("%s: got %s, want %s", what, got, want)
	}
}

func TestSaves_WeekOfTrainingBesideDrafts(t *testing.T) {
	text, err := os.ReadFile("../../jobspecs/scenarios/training-and-drafts.hcl")
	if err != nil {
		t.Fatal(err)
	}
	s := new(Scenario)
	s.Write(text)
	h := s.Run(t, Week)
	h.AllStartWithin("draft", localSave+rounding)
	// Each hour has a draft, a restore and a periodic save. A draft costs the training one save, or less than two
	// save times of lost work.
	want := 167 * (time.Hour - 30*time.Second - 6*localSave)
	if saved := time.Duration(h.Gangs["training"].Last().ResumedFrom); saved < want {
		t.Errorf("the training saved %s of work, want at least %s", saved, want)
	}
}

func TestSaves_WhereAVictimResumes(t *testing.T) {
	const arrives = 30 * time.Minute
	for name, c := range map[string]struct {
		checkpoint                string
		preemptor, wait, download time.Duration
	}{
		"on the same nodes, once a short preemptor ends": {large, 30 * time.Second, 30 * time.Second, 0},
		"on the same nodes, after the upload":            {shared, 30 * time.Second, upload, 0},
		"on other nodes, after the upload":               {large, Day, upload, upload / 2},
	} {
		t.Run(name, func(t *testing.T) {
			s := OnNodes(3)
			s.Gang("training", "red", 16, 0, Week, Background, c.checkpoint)
			s.Gang("other", "red", 8, 0, arrives+2*time.Minute, Background, Pinned)
			s.Gang("draft", "app", 8, arrives, c.preemptor, Interactive)
			h := s.Run(t, time.Hour)
			h.LosesNothing()
			first := h.Gangs["training"].Attempts[0]
			second := h.Gangs["training"].Last()
			checkAbout(t, "the draft's wait", h.Gangs["draft"].Last().From-arrives, localSave)
			checkAbout(t, "the training's wait", second.From-first.To, c.wait)
			checkAbout(t, "the download", time.Duration(second.Download), c.download)
		})
	}
}

func TestSaves_NodeLossLosesUnfinishedUpload(t *testing.T) {
	const interval = 50 * localSave
	for name, c := range map[string]struct{ lostAt, resumes time.Duration }{
		"during the upload": {90*time.Minute + 3*time.Minute, interval},
		"after the upload":  {90*time.Minute + 10*time.Minute, 90*time.Minute - localSave},
	} {
		t.Run(name, func(t *testing.T) {
			s := OnNodes(2)
			s.Gang("training", "red", 16, 0, Week, Background, large)
			s.Gang("draft", "app", 8, 90*time.Minute, 20*time.Minute, Interactive)
			s.Outage(c.lostAt, 2*time.Hour, "n-1")
			h := s.Run(t, 3*time.Hour)
			checkAbout(t, "the checkpoint", time.Duration(h.Gangs["training"].Last().ResumedFrom), c.resumes)
		})
	}
}

func TestSaves_DrainWaitsForTheUpload(t *testing.T) {
	s := OnNodes(2)
	s.Gang("training", "red", 8, 0, Week, large)
	s.Block("event", `at = "10m"; kind = "drain"; node = "n-0"`)
	h := s.Run(t, time.Hour)
	h.LosesNothing()
	checkAbout(t, "the stop", h.Gangs["training"].Attempts[0].To, 10*time.Minute+localSave+upload)
}

func TestSaves_GangGrowsOnceAfterItsUpload(t *testing.T) {
	s := OnNodes(2)
	s.Gang("other", "red", 8, 0, 30*time.Minute)
	s.Gang("training", "red", 16, 0, Day, large, `elastic = { "8" = "48h", "16" = "24h" }`)
	h := s.Run(t, 3*time.Hour)
	h.Stops("red", scheduler.Resized, 1)
	h.Holds("red", 30*time.Minute+localSave+upload/2, 0)
	h.Holds("red", 30*time.Minute+localSave+upload+rounding, 16)
}

func TestSaves_VictimKeepsItsPosition(t *testing.T) {
	for name, c := range map[string]struct {
		checkpoint string
		wait       time.Duration
	}{
		"the victim can resume on the same nodes": {large, 30*time.Second + rounding},
		"the victim waits for its upload":         {shared, Reviewed},
	} {
		t.Run(name, func(t *testing.T) {
			s := OnNodes(2)
			s.Gang("training", "red", 16, 0, Week, Background, c.checkpoint)
			s.Gang("later", "red", 8, time.Minute, Week, Background, Saves, Series(2, 0))
			s.Drafts(1, 30*time.Minute, 0)
			training := s.Run(t, 3*time.Hour).Gangs["training"]
			if wait := training.Waits[1].To - training.Waits[1].From; wait > c.wait {
				t.Errorf("the victim waited %s behind later gangs, want at most %s", wait, c.wait)
			}
		})
	}
}
