package protect_test

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/sim"
	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

func TestMinShare_SmallGangYieldsToAWideOne(t *testing.T) {
	AtScales(t, Uniform, func(t *testing.T, s *Situation) {
		s.Gang("small", "red", max(1, s.GPUs/20), 0, s.Long, Background, Saves)
		s.Gang("wide", "blue", s.GPUs, s.Late, s.Long/4)
		h := s.Run(t, sim.Forever)
		h.StartsWithin("wide", time.Hour)
		h.FinishesWithin("small", s.Long+s.Long/4+time.Hour)
		h.LosesNothing()
	})
}

func TestMinShare_DoesNotWithholdTheLastNode(t *testing.T) {
	s := OnNodes(20)
	s.Gang("rest", "green", 152, 0, Week)
	s.Gang("small", "red", 1, 0, Week, Background, Saves)
	s.Gang("node", "blue", 8, time.Hour, time.Hour)
	s.Run(t, 2*time.Hour).StartsWithin("node", Reviewed)
}

func TestMinShare_DoesNotFragmentEveryNode(t *testing.T) {
	s := OnNodes(20)
	s.Block("tier background", "min_share = 0.2")
	s.Gang("spread", "red", 20, 0, Week, "gpus_per_node = 1", Background, Saves)
	s.Gang("node", "blue", 8, time.Hour, time.Hour)
	s.Run(t, 2*time.Hour).StartsWithin("node", Reviewed)
}

func TestMinShare_DoesNotWithholdAGPUModel(t *testing.T) {
	for _, tenant := range []string{"red", "blue"} {
		s := OnOneH100Node(20)
		s.Gang("training", "red", 8, 0, Week, OnH100, Background, Saves)
		s.Gang("preview", tenant, 1, time.Hour, 30*time.Second, OnH100, Interactive)
		s.Run(t, 2*time.Hour).StartsWithin("preview", Review+Grace)
	}
}

func TestMinShare_ShortGangTakesATurn(t *testing.T) {
	s := OnNodes(40) // the min_share is 16 GPUs
	s.Gang("rest", "green", 304, 0, Week)
	s.Gang("training", "red", 8, 0, Week, Series(2, 0), Background, SavesIn30s)
	s.Gang("short", "blue", 8, 2*time.Hour, 20*time.Minute, Series(3, 2*time.Hour))
	s.Gang("long", "yellow", 8, 9*time.Hour, Day)
	h := s.Run(t, 12*time.Hour)
	h.AllStartWithin("short", MaxWait)
	h.Holds("red", 3*time.Hour, 16)
	h.Holds("red", 11*time.Hour, 16)
	h.LosesNothing()
}

func TestMinShare_HoldsAgainstABacklogOfShortGangs(t *testing.T) {
	s := OnNodes(20)
	s.Gang("render", "blue", 8, 0, 20*time.Minute, Series(400, 0))
	s.Gang("tuning", "red", 8, 5*time.Minute, 2*time.Hour, Background)
	s.Run(t, 4*time.Hour).FinishesWithin("tuning", 2*time.Hour+20*time.Minute)
}
