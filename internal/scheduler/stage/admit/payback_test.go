package admit_test

import (
	"testing"
	"time"

	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

// underDrafts returns a scenario with a gang that fills the cluster. A draft (a short interactive gang) arrives every
// eight minutes from the first hour to the ninth.
func underDrafts(checkpoint string) *Scenario {
	s := OnNodes(1)
	s.Gang("training", "red", 8, 0, Week, Background, checkpoint)
	s.Drafts(61, time.Hour, 8*time.Minute)
	return s
}

func TestPayback_CostlyVictimBacksOffForAtMostAnHour(t *testing.T) {
	h := underDrafts(Checkpoint(30*time.Minute, time.Minute, 6*time.Minute)).Run(t, 12*time.Hour)
	h.AllStartWithin("draft", MaxWait)
	training := h.Gangs["training"]
	restarts := len(training.Attempts) - 1
	if restarts > 12 {
		t.Errorf("the training restarted %d times in eight hours, want about once an hour", restarts)
	}
	for _, wait := range training.Waits {
		if wait.To-wait.From > time.Hour+time.Minute { // a draft may be running when the hour ends
			t.Errorf("the training waited from %s to %s, want at most an hour", wait.From, wait.To)
		}
	}
}

func TestPayback_CheapVictimRestartsImmediately(t *testing.T) {
	h := underDrafts(Saves).Run(t, 12*time.Hour)
	for _, wait := range h.Gangs["training"].Waits {
		if wait.To-wait.From > 30*time.Second {
			t.Fatalf("the training waited from %s to %s, want only until the draft ends", wait.From, wait.To)
		}
	}
}

// Drafts that wait for the victim's protection start further apart than they arrive.
func TestBackoff_RecursWhileDraftsKeepArriving(t *testing.T) {
	s := OnNodes(3)
	s.Gang("training", "red", 24, 0, Week, Background, Checkpoint(30*time.Minute, time.Minute, 2*time.Minute))
	s.Drafts(150, time.Hour, 4*time.Minute)
	h := s.Run(t, 11*time.Hour)
	if restarts := len(h.Gangs["training"].Attempts) - 1; restarts > 12 {
		t.Errorf("the training restarted %d times in ten hours of drafts, want about once an hour", restarts)
	}
}
