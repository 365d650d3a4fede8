package protect_test

import (
	"math"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

func TestFairShare_ReclaimsWithinATier(t *testing.T) {
	const neverSaved = `checkpoint { cost = "4s" }`
	for name, c := range map[string]struct {
		fairness, victim string
		reclaims         int
	}{
		"default":         {"", Saves, 1},
		"no estimate":     {"", Saves + ";" + NoEstimate, 1},
		"off":             {`reclaim = "none"`, Saves, 0},
		"within min_run":  {`min_run = "20h"`, Saves, 0},
		"not preemptible": {"", Saves + ";" + Pinned, 0},
		"never saved":     {"", neverSaved, 1},
		"checkpointed":    {`reclaim = "checkpointed"`, neverSaved, 0},
		"cannot save":     {"", "", 0},
	} {
		t.Run(name, func(t *testing.T) {
			AtScales(t, Uniform, func(t *testing.T, s *Situation) {
				s.Block("fairness", "%s", c.fairness)
				s.Gang("incumbent", "red", 8, 0, s.Long, Series(s.Nodes, 0), c.victim)
				s.Gang("newcomer", "blue", 2, s.Late, 2*time.Hour)
				h := s.Run(t, s.Late+4*time.Hour)
				h.Stops("red", scheduler.Preempted, c.reclaims)
				h.LosesNothing()
				if c.reclaims > 0 {
					h.StartsWithin("newcomer", time.Hour)
				}
			})
		})
	}
}

func TestFairShare_WeightsHoldForWideGangs(t *testing.T) {
	for name, c := range map[string]struct {
		fairness, gangs string
		duration        time.Duration
	}{
		"by order":       {"", "", 5 * time.Hour},
		"long half-life": {`half_life = "100h"`, "", 3 * time.Hour},
		"by reclaims":    {"", Saves, 14 * Day},
	} {
		t.Run(name, func(t *testing.T) {
			AtScales(t, Uniform, func(t *testing.T, s *Situation) {
				weight := float64(min(s.Nodes/2+1, 4))
				s.Block("fairness", "%s", c.fairness)
				s.Block("tenant red", "weight = %g", weight)
				s.Gang("red", "red", s.GPUs, 0, c.duration, Series(int(14*Day/c.duration), 0), c.gangs)
				s.Gang("blue", "blue", s.GPUs, 0, c.duration+time.Minute, Series(int(14*Day/c.duration), 0), c.gangs)
				h := s.Run(t, 14*Day)
				if got, want := h.Held("red")/(h.Held("red")+h.Held("blue")), weight/(weight+1); math.Abs(got-want) > 0.05 {
					t.Errorf("red has a share of %.2f, want %.2f", got, want)
				}
			})
		})
	}
}

func TestFairShare_CountsTheDominantResource(t *testing.T) {
	for _, all := range []string{`memory = "512GiB"`, `cpu = 200000`} {
		AtScales(t, `node a {; count = %[1]d;`+all+`; }; node b {; count = %[1]d;`+all+`; }`, func(t *testing.T, s *Situation) {
			// A gang of either tenant fills a node.
			s.Gang("narrow", "red", 1, 0, time.Hour, Series(48*s.Nodes, 0), all)
			s.Gang("wide", "blue", 8, 0, 61*time.Minute, Series(48*s.Nodes, 0), `memory = "1GiB"; cpu = 1000`)
			h := s.Run(t, 2*Day)
			if got := h.Held("red") / (h.Held("red") + h.Held("blue")/8); math.Abs(got-0.5) > 0.05 {
				t.Errorf("with %s, red has %.2f of the node time, want half", all, got)
			}
		})
	}
}

func TestFairShare_NoTurnForAGangThatCannotReturnIt(t *testing.T) {
	for _, c := range []struct{ incumbent, newcomer int }{{32, 1}, {8, 32}} {
		s := OnNodes(4)
		s.Gang("incumbent", "red", c.incumbent, 0, 10*time.Hour, Series(32/c.incumbent, 0), Saves)
		s.Gang("newcomer", "blue", c.newcomer, time.Hour, Week)
		h := s.Run(t, Day)
		h.Stops("red", scheduler.Preempted, 0)
		h.StartsWithin("newcomer", 9*time.Hour)
	}
}

func TestFairShare_LongGangCannotExtendAShortGangsTurn(t *testing.T) {
	s := OnNodes(4)
	s.Gang("incumbent", "red", 32, 0, 10*time.Hour, Saves)
	s.Gang("short", "blue", 1, time.Hour, 5*time.Minute, Saves)
	s.Gang("long", "blue", 1, 61*time.Minute, Week)
	s.Run(t, Day).FinishesWithin("incumbent", 11*time.Hour)
}

func TestFairShare_ReclaimsBehindBlockedGangs(t *testing.T) {
	s := OnNodes(4)
	s.Gang("obstacle", "red", 8, 0, Week)
	s.Gang("incumbent", "red", 8, 0, Week, Series(3, 0), Saves)
	s.Gang("wide", "blue", 32, time.Hour, time.Hour, Series(5, 0))
	s.Gang("small", "blue", 1, 2*time.Hour, time.Hour)
	s.Run(t, 3*time.Hour).StartsWithin("small", Reviewed)
}

func TestFairShare_IgnoresGPUModelsWithoutDemand(t *testing.T) {
	for _, c := range []struct{ elsewhere, incumbents int }{{2, 8}, {4, 16}} {
		s := OnOneH100Node(4)
		s.Gang("elsewhere", "blue", 8, 0, Week, Series(c.elsewhere, 0), OnA100, Saves)
		s.Gang("incumbent", "red", 1, 0, Week, Series(c.incumbents, 0), OnH100, Saves)
		s.Gang("newcomer", "blue", 1, time.Hour, time.Hour, OnH100, Saves)
		s.Run(t, 2*time.Hour).StartsWithin("newcomer", Reviewed)
	}
}

func TestFairShare_EqualDominantSharesAreStable(t *testing.T) {
	s := OnNodes(4, AllMemory)
	s.Gang("narrow", "red", 1, 0, Week, Series(4, 0), AllMemory, Saves)
	s.Gang("wide", "blue", 8, 0, Week, Series(4, 0), `memory = "1GiB"`, Saves)
	h := s.Run(t, 2*Day)
	h.Stops("red", scheduler.Preempted, 0)
	h.Stops("blue", scheduler.Preempted, 0)
	if got := h.Held("red") / (h.Held("red") + h.Held("blue")/8); math.Abs(got-0.5) > 0.05 {
		t.Errorf("red has %.2f of the node time, want half", got)
	}
}

func TestFairShare_WideGangsTakeTurnsBesideANarrowOne(t *testing.T) {
	s := OnNodes(4)
	s.Block("tenant red", "weight = 10")
	s.Block("tenant blue", "weight = 5")
	s.Gang("red", "red", 24, 0, 5*Week, Series(2, 0), Saves)
	s.Gang("green", "green", 8, 0, 5*Week, Series(2, 0), Saves)
	s.Gang("blue", "blue", 24, 0, 5*Week, Series(2, 0), Saves)
	h := s.Run(t, 10*Day)
	if got := h.Held("blue") / (h.Held("red") + h.Held("blue")); math.Abs(got-1.0/3) > 0.05 {
		t.Errorf("blue has %.2f of the wide gangs' time, want a third", got)
	}
}

func TestFairShare_ShortGangStartsBehindOneWidePeer(t *testing.T) {
	for _, every := range []time.Duration{20 * time.Minute, 4 * time.Hour} {
		AtScales(t, Uniform, func(t *testing.T, s *Situation) {
			s.Gang("training", "red", s.GPUs, 0, s.Long, SavesIn30s)
			s.Gang("render", "blue", 8, s.Late, 5*time.Minute, Series(6, every))
			h := s.Run(t, 2*Day)
			h.AllStartWithin("render", 30*time.Minute)
			h.LosesNothing()
		})
	}
}

func TestFairShare_TenantReachesItsShareWithinAnHour(t *testing.T) {
	for name, c := range map[string]struct {
		incumbent, newcomer int // GPUs of each gang
		duration            time.Duration
		more                string
	}{
		"behind one wide gang":       {64, 8, Day, SavesIn30s},
		"behind narrow gangs":        {8, 8, Day, SavesIn30s},
		"with one-GPU gangs":         {8, 1, Day, SavesIn30s},
		"with short gangs":           {64, 8, 2 * time.Hour, ""},
		"with gangs that never save": {8, 1, Day, ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := OnNodes(8)
			s.Gang("incumbent", "red", c.incumbent, 0, Week, Series(64/c.incumbent, 0), SavesIn30s)
			s.Gang("newcomer", "blue", c.newcomer, 6*time.Hour, c.duration, Series(32/c.newcomer, 0), c.more)
			h := s.Run(t, 8*time.Hour)
			h.Holds("blue", 7*time.Hour, 32)
			h.LosesNothing()
		})
	}
}

func TestFairShare_ShortGangWiderThanItsShareStartsImmediately(t *testing.T) {
	for _, gangs := range []int{1, 3} {
		s := OnNodes(4)
		s.Gang("training", "red", 24/gangs, 0, Week, Series(gangs, 0), SavesIn30s)
		s.Gang("within-its-share", "green", 8, 0, Week, SavesIn30s)
		s.Gang("film", "blue", 32, 10*time.Hour, 10*time.Minute)
		s.Run(t, Day).StartsWithin("film", Reviewed)
	}
}

// The other organization's blocked gangs reserve the siblings' GPUs for the end of their runs.
func TestFairShare_ReclaimsDespiteADistantReservation(t *testing.T) {
	s := OnNodes(8)
	s.Block("organization lab", "")
	siblings := []string{"red", "green", "blue"}
	for _, tenant := range siblings {
		s.Block("tenant "+tenant, `organization = "lab"`)
		s.Gang(tenant, tenant, 8, 0, 2*Day, Series(4, 0), SavesIn30s)
	}
	s.Gang("outsider", "yellow", 8, 3*time.Hour, 2*Day, Series(8, 0), SavesIn30s)
	h := s.Run(t, 40*time.Hour)
	for _, tenant := range siblings {
		if share := h.Share(tenant); share < 0.15 {
			t.Errorf("%s got %.2f of the cluster, want about a sixth", tenant, share)
		}
	}
}

func TestFairShare_GangThatCannotSaveGetsATurnOnceItIsOwed(t *testing.T) {
	s := OnNodes(8)
	s.Gang("red", "red", 64, 0, Day, Series(10, 0), SavesIn30s)
	s.Gang("blue", "blue", 64, 0, 31*time.Hour, Series(8, 0), SavesIn30s)
	s.Gang("tuning", "green", 8, 6*time.Hour, 5*time.Hour)
	h := s.Run(t, 2*Day)
	h.FinishesWithin("tuning", 15*time.Hour)
	h.Stops("green", scheduler.Preempted, 0)
}
