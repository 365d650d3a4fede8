package reserve_test

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

// gapOf90Minutes returns a scenario in which four GPUs are idle until a wide gang starts, after 90 minutes. A gang
// named late arrives meanwhile, and runs for duration.
func gapOf90Minutes(duration time.Duration, attributes ...string) *Scenario {
	s := OnNodes(2)
	s.Gang("first", "red", 12, 0, 90*time.Minute, "gpus_per_node = 6")
	s.Gang("wide", "blue", 16, 10*time.Second, time.Hour)
	s.Gang("late", "green", 2, 20*time.Second, duration, attributes...)
	return s
}

func TestBackfill_LosesNoWorkToAGuess(t *testing.T) {
	for name, attributes := range map[string][]string{
		"no estimate":     {NoEstimate},
		"a lower tier":    {Learned(30 * time.Minute), Background},
		"not preemptible": {NoEstimate, Pinned},
		"not preemptible, and thought to be short": {Learned(time.Minute), Pinned},
		"a long learned estimate":                  {Learned(30 * time.Minute)},
		"a max_run beyond the gap":                 {Learned(30 * time.Minute), `max_run = "3h"`},
		"saves that take a long time":              {NoEstimate, Checkpoint(6*time.Hour, 20*time.Minute, 5*time.Minute)},
	} {
		t.Run(name, func(t *testing.T) {
			h := gapOf90Minutes(2*time.Hour, attributes...).Run(t, Day)
			h.LosesNothing()
			h.Stops("green", scheduler.Preempted, 0)
			h.StartsWithin("wide", 90*time.Minute)
			h.FinishesWithin("late", 270*time.Minute)
		})
	}
}

func TestBackfill_PassesOnWhatTheOwnerSaid(t *testing.T) {
	for name, attributes := range map[string][]string{
		"an estimate":                    {Estimate(time.Hour)},
		"a max_run":                      {NoEstimate, `max_run = "80m"`},
		"a max_run and a short estimate": {Learned(time.Minute), `max_run = "80m"`},
		"checkpoints":                    {NoEstimate, Saves},
	} {
		t.Run(name, func(t *testing.T) {
			h := gapOf90Minutes(time.Hour, attributes...).Run(t, Day)
			h.FinishesWithin("late", time.Hour)
			h.StartsWithin("wide", 90*time.Minute)
		})
	}
}

// A gang file's empty checkpoint block is what gangd run -checkpoint submits.
func TestLoan_GangBorrowsBeforeItsFirstSave(t *testing.T) {
	s := OnNodes(2)
	s.Gang("obstacle", "red", 8, 0, 10*time.Hour)
	s.Gang("wide", "blue", 16, time.Minute, time.Hour)
	s.Gang("training", "green", 8, 2*time.Minute, Week, Estimate(Week), "checkpoint {}")
	h := s.Run(t, Day)
	h.StartsWithin("training", 0)
	h.StartsWithin("wide", 10*time.Hour+Reviewed)
	h.LosesNothing()
}

func TestTrial_ShortLearnedEstimateBackfills(t *testing.T) {
	gapOf90Minutes(12*time.Minute, Learned(5*time.Minute)).Run(t, Day).FinishesWithin("late", 12*time.Minute)
}

func TestTrial_WrongGuessLosesUnder15Minutes(t *testing.T) {
	for name, attributes := range map[string][]string{
		"backfill":             {Learned(5 * time.Minute)},
		"a slice of min_share": {NoEstimate, Background},
	} {
		t.Run(name, func(t *testing.T) {
			h := gapOf90Minutes(2*time.Hour, attributes...).Run(t, Day)
			h.StartsWithin("wide", 90*time.Minute)
			h.Stops("green", scheduler.Preempted, 1)
			if first := h.Gangs["late"].Attempts[0]; first.To-first.From >= MaxWait {
				t.Errorf("the first attempt lost %s", first.To-first.From)
			}
			h.FinishesWithin("late", 270*time.Minute)
		})
	}
}

func TestTrial_AllThatEndTogetherStopTogether(t *testing.T) {
	s := gapOf90Minutes(2*time.Hour, Learned(5*time.Minute))
	s.Gang("second", "green", 1, 20*time.Second, 2*time.Hour, Learned(5*time.Minute))
	s.Gang("third", "green", 1, 20*time.Second, 2*time.Hour, Learned(5*time.Minute))
	h := s.Run(t, Day)
	h.Stops("green", scheduler.Preempted, 3)
	want := h.Gangs["late"].Attempts[0].To
	for _, name := range []gang.ID{"second", "third"} {
		if got := h.Gangs[name].Attempts[0].To; got != want {
			t.Errorf("%s stopped at %s, want %s", name, got, want)
		}
	}
}

func TestTrial_ContinuesWithoutItsLender(t *testing.T) {
	s := gapOf90Minutes(2*time.Hour, Learned(5*time.Minute))
	s.Block("event", `at = "13m"; kind = "cancel"; gang = "wide"`)
	s.Run(t, Day).FinishesWithin("late", 2*time.Hour)
}

func TestTrial_TurnWithoutAnEstimate(t *testing.T) {
	behindTraining := func(duration time.Duration) *History {
		s := OnNodes(2)
		s.Gang("training", "red", 16, 0, 4*Week, SavesIn30s)
		s.Gang("command", "blue", 8, 2*time.Hour, duration, NoEstimate)
		return s.Run(t, 2*Week)
	}
	behindTraining(5*time.Minute).FinishesWithin("command", 5*time.Minute+Reviewed)

	h := behindTraining(2 * time.Hour)
	h.Stops("blue", scheduler.Preempted, 1)
	if first := h.Gangs["command"].Attempts[0]; first.To-first.From >= MaxWait {
		t.Errorf("the first attempt lost %s", first.To-first.From)
	}
	h.FinishesWithin("command", Week+Day)
}

func TestQuotaHold_IsNotPassedOnAGuess(t *testing.T) {
	s := OnNodes(4)
	s.Block("tenant red", "max_gpus = 16")
	s.Gang("first", "red", 8, 0, 90*time.Minute)
	s.Gang("wide", "red", 16, time.Minute, time.Hour)
	s.Gang("late", "red", 8, 2*time.Minute, 2*time.Hour, NoEstimate)
	h := s.Run(t, Day)
	h.StartsWithin("wide", 89*time.Minute)
	h.LosesNothing()
}
