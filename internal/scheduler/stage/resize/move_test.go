package resize_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim"
	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

func TestConsolidation_OneMoveFreesANode(t *testing.T) {
	for moves, consolidate := range []bool{false, true} {
		AtScales(t, Uniform, func(t *testing.T, s *Situation) {
			s.Block("fairness", "consolidate = %t", consolidate)
			for i := range s.Nodes {
				at := time.Duration(i) * time.Minute
				s.Gang(fmt.Sprint("straggler", i), "red", 2, at, s.Long, Saves)
				s.Gang(fmt.Sprint("filler", i), "red", 6, at+time.Second, 30*time.Minute)
			}
			s.Gang("node", "red", 8, s.Late, time.Hour)
			h := s.Run(t, sim.Forever)
			h.Stops("red", scheduler.Moved, moves)
			for i := range s.Nodes {
				h.FinishesWithin(gang.ID(fmt.Sprint("straggler", i)), s.Long+time.Minute)
			}
			if consolidate {
				h.StartsWithin("node", Review+Grace)
			}
		})
	}
}

func TestConsolidation_MovesToFasterGPUs(t *testing.T) {
	for _, estimate := range []string{"", NoEstimate} {
		AtScales(t, Mixed, func(t *testing.T, s *Situation) {
			s.Block("model video", `speed = { "A100-80GB" = 0.5 }`)
			s.Gang("first", "red", s.GPUs/2, 0, s.Late, OnH100)
			s.Gang("training", "red", s.GPUs/2, s.Late-2*time.Minute, s.Long, `model = "video"`, Saves, estimate)
			s.Run(t, sim.Forever).FinishesWithin("training", s.Long+time.Hour)
		})
	}
}

// fragment puts a small movable gang on each of the given number of nodes. The nodes' other GPUs become free after
// half an hour.
func fragment(s *Scenario, nodes, gpus int, more ...string) {
	for i := range nodes {
		at := time.Duration(2*i) * time.Second
		s.Gang(fmt.Sprint("straggler", i), "red", gpus, at, Week, append(more, Saves)...)
		s.Gang(fmt.Sprint("filler", i), "red", 8-gpus, at+time.Second, 30*time.Minute)
	}
}

func TestConsolidation_MovesBehindBlockedGangs(t *testing.T) {
	for estimate, blocked := range map[string]int{"": 5, NoEstimate: 1} {
		s := OnNodes(4)
		fragment(s, 4, 1, estimate)
		s.Gang("wide", "red", 32, 90*time.Minute, time.Hour, Series(blocked, 0), estimate)
		s.Gang("node", "red", 8, 2*time.Hour, time.Hour)
		h := s.Run(t, 3*time.Hour)
		h.StartsWithin("node", Reviewed)
		h.Stops("red", scheduler.Moved, 1)
	}
}

func TestConsolidation_SkipsGangsWithoutADestination(t *testing.T) {
	s := OnNodes(41)
	fragment(s, 40, 5)
	s.Gang("movable", "red", 2, 2*time.Minute, Week, Series(3, 0), Saves)
	s.Gang("node", "red", 8, time.Hour, time.Hour)
	h := s.Run(t, 2*time.Hour)
	h.StartsWithin("node", Review+Grace)
	h.Stops("red", scheduler.Moved, 3)
}
