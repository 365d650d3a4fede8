package protect_test

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

func TestStartup_LostWorkDoesNotDelayDrafts(t *testing.T) {
	AtScales(t, Uniform, func(t *testing.T, s *Situation) {
		s.Gang("tuning", "red", s.GPUs, 0, s.Long, Background)
		s.Gang("render", "blue", s.GPUs, s.Late, 20*time.Minute)
		s.Drafts(24, s.Late+30*time.Minute, 25*time.Minute)
		s.Run(t, Day).AllStartWithin("draft", 5*time.Minute)
	})
}

func TestStartup_LostWorkDoesNotDelayAGuaranteedGang(t *testing.T) {
	AtScales(t, Uniform, func(t *testing.T, s *Situation) {
		s.GuaranteeHalves("tenant")
		s.Gang("borrower", "red", s.GPUs, 0, s.Long)
		s.Gang("owner", "blue", 8, s.Late, 20*time.Minute, Series(12, 2*time.Hour))
		s.Run(t, 2*Day).AllStartWithin("owner", MaxWait)
	})
}

// afterALoss returns a scenario in which a 14-minute gang without checkpoints loses 10 minutes of work. A second
// draft (a short interactive gang) arrives just after the gang restarts.
func afterALoss() *Scenario {
	s := OnNodes(1)
	s.Gang("tuning", "red", 8, 0, 14*time.Minute, Background)
	s.Drafts(2, 10*time.Minute, time.Minute)
	return s
}

func TestStartup_ProtectionAfterALossIsBounded(t *testing.T) {
	s := OnNodes(1)
	s.Gang("tuning", "red", 8, 0, Day, Background, Estimate(14*time.Minute))
	s.Drafts(2, 13*time.Minute, time.Minute)
	s.Run(t, time.Hour).AllStartWithin("draft", MaxWait)
}

func TestStartup_GangOfMinutesFinishesUnderFrequentDrafts(t *testing.T) {
	s := OnNodes(1)
	s.Gang("tuning", "red", 8, 0, 10*time.Minute, Background)
	s.Drafts(60, time.Minute, 3*time.Minute)
	h := s.Run(t, 4*time.Hour)
	h.FinishesWithin("tuning", time.Hour)
	h.AllStartWithin("draft", MaxWait)
}

func TestStartup_TargetWaitShortensProtection(t *testing.T) {
	s := afterALoss()
	s.Run(t, time.Hour).Stops("red", scheduler.Preempted, 1) // the second attempt is protected to its end

	s.Block("tier interactive", `target_wait = "2m"`)
	s.Run(t, time.Hour).AllStartWithin("draft", 2*time.Minute)
}

func TestStartup_FixedProtectionHolds(t *testing.T) {
	for _, target := range []string{"", `target_wait = "30s"`} {
		s := OnNodes(1)
		s.Block("tier background", `protected = "1h"`)
		s.Block("tier interactive", "%s", target)
		s.Gang("tuning", "red", 8, 0, Day, Background)
		s.Drafts(1, time.Minute, 0)
		h := s.Run(t, 2*time.Hour)
		h.Holds("red", time.Hour-time.Second, 8)
		h.Holds("app", time.Hour+Grace, 8)
	}
}

// The simulator confirms no starts, so this test drives the engine.
func TestStartup_MissingFirstStepProtectsForMaxWait(t *testing.T) {
	s := OnNodes(1)
	s.Gang("hung", "red", 8, 0, Day, Background)
	s.Gang("draft", "app", 8, 0, time.Minute, Interactive)
	parsed := s.Parse(t)
	rules := parsed.EngineRules()
	rules.ConfirmsStarts = true
	e := scheduler.New(rules)

	began := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	now := began
	apply := func(event scheduler.Event) {
		if _, err := e.Apply(event, now); err != nil {
			t.Fatal(err)
		}
	}
	apply(scheduler.NodeSet{Node: parsed.Nodes[0]})
	for i, g := range parsed.Gangs {
		apply(scheduler.Submit{Gang: scheduler.Gang{ID: g.ID, Seq: uint64(i + 1), Attempt: 1, Spec: g.Spec}})
	}
	for !e.Preempting("draft") {
		next, wakes := e.Next()
		if !wakes || next.Sub(began) > Day {
			t.Fatal("the draft never preempts")
		}
		now = next
		apply(scheduler.Tick{})
	}
	got := now.Sub(began)
	if got != MaxWait {
		t.Errorf("the draft preempts after %s, want %s", got, MaxWait)
	}
}

// The render waits 12 minutes for the training to save. It would then be protected during its load and for twice as
// long again, which together exceeds MaxWait.
func TestStartup_WaitForVictimsCountsTowardMaxWait(t *testing.T) {
	s := OnNodes(1)
	s.Block("model video", `load = "4m"`)
	s.Gang("training", "red", 8, 0, Week, Background, Checkpoint(Day, 12*time.Minute, time.Minute))
	s.Gang("render", "blue", 8, 3*time.Hour, Day, `model = "video"`)
	s.Gang("draft", "green", 8, 3*time.Hour+time.Minute, 30*time.Second, Interactive)
	s.Run(t, 4*time.Hour).StartsWithin("draft", MaxWait)
}
