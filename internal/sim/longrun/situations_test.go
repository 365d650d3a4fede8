package longrun

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim"
	"github.com/gangd/gangd/internal/sim/report"
)

const (
	grace = 10 * time.Second
	// review is the interval at which reclaims and moves are considered.
	review = 5 * time.Minute
)

// saves gives a gang a minimum run of 15 minutes.
var saves = checkpoint(20*time.Minute, 4*time.Second, 20*time.Second)

// situation is a scenario at one scale. A long gang runs for long, and the gang under test arrives at late.
type situation struct {
	scenario
	nodes, gpus int
	long, late  time.Duration
}

// Clusters, as formats that take half of the nodes.
const (
	uniform = `node a { count = %[1]d }; node b { count = %[1]d }`
	mixed   = `node h { count = %[1]d }; node a {; count = %[1]d; ` + onA100 + `; }`
)

func atScales(t *testing.T, cluster string, test func(*testing.T, *situation)) {
	for _, s := range []*situation{
		{nodes: 2, long: 2 * day, late: 50 * time.Minute},
		{nodes: 4, long: 14 * day, late: 3 * time.Hour},
		{nodes: 10, long: 5 * day, late: 11 * time.Hour},
	} {
		t.Run(fmt.Sprintf("%d nodes", s.nodes), func(t *testing.T) {
			s.gpus = 8 * s.nodes
			s.block("cluster", cluster, s.nodes/2)
			test(t, s)
		})
	}
}

func (s *situation) guaranteeHalves(kind string) {
	s.block(kind+" red", "guaranteed = %d", s.gpus/2)
	s.block(kind+" blue", "guaranteed = %d", s.gpus/2)
}

// stream keeps about so many one-GPU gangs running, until a given time.
func (s *situation) stream(tenant string, gpus int, each, until time.Duration, more ...string) {
	every := each / time.Duration(gpus)
	s.gang("stream", tenant, 1, 0, each, append(more, series(int(until/every), every))...)
}

func TestGuarantee_ReclaimsAWideBorrowerWhole(t *testing.T) {
	atScales(t, uniform, func(t *testing.T, s *situation) {
		s.guaranteeHalves("tenant")
		s.gang("borrower", "red", s.gpus, 0, s.long, saves)
		s.gang("owner", "blue", 4, s.late, 2*time.Hour)
		h := s.run(t, sim.Forever)
		h.startsWithin("owner", grace)
		h.finishesWithin("borrower", s.long+2*time.Hour+time.Minute)
	})
}

func TestGuarantee_YieldsToTheTenantsHigherTier(t *testing.T) {
	atScales(t, uniform, func(t *testing.T, s *situation) {
		s.guaranteeHalves("tenant")
		s.gang("neighbor", "blue", s.gpus/2, 0, s.long)
		s.stream("red", s.gpus, 80*time.Minute, s.late+time.Hour, background, saves)
		s.gang("preview", "red", 8, s.late+time.Minute, 5*time.Minute, interactive)
		h := s.run(t, s.late+time.Hour)
		h.startsWithin("preview", time.Minute) // an element may have just started
		h.stops("blue", scheduler.Preempted, 0)
	})
}

func TestGuarantee_YieldsToTheOrganizationsHigherTier(t *testing.T) {
	atScales(t, uniform, func(t *testing.T, s *situation) {
		s.guaranteeHalves("organization")
		s.block("tenant research", `organization = "red"`)
		s.block("tenant product", `organization = "red"`)
		s.block("tenant neighbor", `organization = "blue"`)
		s.gang("training", "research", 8, 0, s.long, series(s.nodes/2, 0), background, saves)
		s.gang("neighbor", "neighbor", s.gpus/2, 0, s.long)
		s.gang("preview", "product", 8, s.late, time.Minute, interactive)
		h := s.run(t, sim.Forever)
		h.startsWithin("preview", grace)
		h.stops("research", scheduler.Preempted, 1)
		h.stops("neighbor", scheduler.Preempted, 0)
	})
}

func TestQuota_YieldsToTheTenantsHigherTier(t *testing.T) {
	atScales(t, uniform, func(t *testing.T, s *situation) {
		s.block("tenant red", "max_gpus = %d", s.gpus/2)
		s.stream("red", s.gpus, 80*time.Minute, s.late+time.Hour, background, saves)
		s.gang("preview", "red", 8, s.late+time.Minute, 5*time.Minute, interactive)
		s.run(t, s.late+time.Hour).startsWithin("preview", time.Minute)
	})
}

func TestMinShare_CreditProtectsOnlyThePaidTime(t *testing.T) {
	for _, estimate := range []string{noEstimate, `estimate = "5m"`} {
		atScales(t, uniform, func(t *testing.T, s *situation) {
			s.gang("batch", "blue", 8, 0, time.Hour, series(30*s.nodes, 55*time.Minute/time.Duration(s.nodes)), estimate)
			s.gang("training", "red", s.gpus, time.Minute, s.long, background, estimate)
			s.gang("preview", "green", 1, s.late+7*time.Hour, time.Minute, interactive)
			s.run(t, day).startsWithin("preview", time.Hour)
		})
	}
}

func TestMinShare_SmallGangYieldsToAWideOne(t *testing.T) {
	atScales(t, uniform, func(t *testing.T, s *situation) {
		s.gang("small", "red", max(1, s.gpus/20), 0, s.long, background, saves)
		s.gang("wide", "blue", s.gpus, s.late, s.long/4)
		h := s.run(t, sim.Forever)
		h.startsWithin("wide", time.Hour)
		h.finishesWithin("small", s.long+s.long/4+time.Hour)
		h.losesNothing()
	})
}

func TestGrace_StretchesToTheSaveTime(t *testing.T) {
	for name, c := range map[string]struct {
		tier       string
		save, wait time.Duration
	}{
		"default":          {"", 3 * time.Minute, 3 * time.Minute},
		"configured":       {`grace = "10s"`, 3 * time.Minute, grace},
		"beyond the bound": {"", 16 * time.Minute, grace},
	} {
		t.Run(name, func(t *testing.T) {
			atScales(t, uniform, func(t *testing.T, s *situation) {
				s.block("tier interactive", "%s", c.tier)
				s.gang("training", "red", s.gpus, 0, s.long, checkpoint(day, c.save, time.Minute))
				s.gang("preview", "blue", 1, s.late, time.Minute, interactive)
				h := s.run(t, day)
				h.startsWithin("preview", c.wait)
				if c.wait == c.save {
					h.losesNothing()
				}
			})
		})
	}
}

func TestFairShare_ReclaimsWithinATier(t *testing.T) {
	const neverSaved = `checkpoint { cost = "4s" }`
	for name, c := range map[string]struct {
		fairness, victim string
		reclaims         int
	}{
		"default":         {"", saves, 1},
		"no estimate":     {"", saves + ";" + noEstimate, 1},
		"off":             {`reclaim = "none"`, saves, 0},
		"within min_run":  {`min_run = "20h"`, saves, 0},
		"not preemptible": {"", saves + "; preemptible = false", 0},
		"never saved":     {"", neverSaved, 0},
		"checkpointable":  {`reclaim = "checkpointable"`, neverSaved, 1},
		"cannot save":     {`reclaim = "checkpointable"`, "", 0},
	} {
		t.Run(name, func(t *testing.T) {
			atScales(t, uniform, func(t *testing.T, s *situation) {
				s.block("fairness", "%s", c.fairness)
				s.gang("incumbent", "red", 8, 0, s.long, series(s.nodes, 0), c.victim)
				s.gang("newcomer", "blue", 2, s.late, 2*time.Hour)
				h := s.run(t, s.late+4*time.Hour)
				h.stops("red", scheduler.Preempted, c.reclaims)
				h.losesNothing()
				if c.reclaims > 0 {
					h.startsWithin("newcomer", time.Hour)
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
		"by reclaims":    {"", saves, 14 * day},
	} {
		t.Run(name, func(t *testing.T) {
			atScales(t, uniform, func(t *testing.T, s *situation) {
				weight := float64(min(s.nodes/2+1, 4))
				s.block("fairness", "%s", c.fairness)
				s.block("tenant red", "weight = %g", weight)
				s.gang("red", "red", s.gpus, 0, c.duration, series(int(14*day/c.duration), 0), c.gangs)
				s.gang("blue", "blue", s.gpus, 0, c.duration+time.Minute, series(int(14*day/c.duration), 0), c.gangs)
				h := s.run(t, 14*day)
				if got, want := h.held("red")/(h.held("red")+h.held("blue")), weight/(weight+1); math.Abs(got-want) > 0.05 {
					t.Errorf("red has a share of %.2f, want %.2f", got, want)
				}
			})
		})
	}
}

func TestFairShare_CountsTheDominantResource(t *testing.T) {
	for _, all := range []string{`memory = "512GiB"`, `cpu = 200000`} {
		atScales(t, `node a {; count = %[1]d;`+all+`; }; node b {; count = %[1]d;`+all+`; }`, func(t *testing.T, s *situation) {
			// A gang of either tenant fills a node.
			s.gang("narrow", "red", 1, 0, time.Hour, series(48*s.nodes, 0), all)
			s.gang("wide", "blue", 8, 0, 61*time.Minute, series(48*s.nodes, 0), `memory = "1GiB"; cpu = 1000`)
			h := s.run(t, 2*day)
			if got := h.held("red") / (h.held("red") + h.held("blue")/8); math.Abs(got-0.5) > 0.05 {
				t.Errorf("with %s, red has %.2f of the node time, want half", all, got)
			}
		})
	}
}

func TestConsolidation_OneMoveFreesANode(t *testing.T) {
	for moves, consolidate := range []bool{false, true} {
		atScales(t, uniform, func(t *testing.T, s *situation) {
			s.block("fairness", "consolidate = %t", consolidate)
			for i := range s.nodes {
				at := time.Duration(i) * time.Minute
				s.gang(fmt.Sprint("straggler", i), "red", 2, at, s.long, saves)
				s.gang(fmt.Sprint("filler", i), "red", 6, at+time.Second, 30*time.Minute)
			}
			s.gang("node", "red", 8, s.late, time.Hour)
			h := s.run(t, sim.Forever)
			h.stops("red", scheduler.Moved, moves)
			for i := range s.nodes {
				h.finishesWithin(gang.ID(fmt.Sprint("straggler", i)), s.long+time.Minute)
			}
			if consolidate {
				h.startsWithin("node", review+grace)
			}
		})
	}
}

func TestConsolidation_MovesToFasterGPUs(t *testing.T) {
	for _, estimate := range []string{"", noEstimate} {
		atScales(t, mixed, func(t *testing.T, s *situation) {
			s.block("model video", `speed = { "A100-80GB" = 0.5 }`)
			s.gang("first", "red", s.gpus/2, 0, s.late, onH100)
			s.gang("training", "red", s.gpus/2, s.late-2*time.Minute, s.long, `model = "video"`, saves, estimate)
			s.run(t, sim.Forever).finishesWithin("training", s.long+time.Hour)
		})
	}
}

func TestBaselines_NeitherReclaimNorMove(t *testing.T) {
	for _, name := range []string{"fcfs", "easy", "no-shares", "no-preemption", report.Ours} {
		policy, err := report.PolicyNamed(name)
		if err != nil {
			t.Fatal(err)
		}
		s := scenario{policy: policy.Rules}
		s.block("cluster", mixed, 1)
		s.block("model video", `speed = { "A100-80GB" = 0.5 }`)
		s.gang("first", "red", 8, 0, 3*time.Hour, onH100, noEstimate)
		s.gang("moved", "red", 8, time.Minute, 7*day, `model = "video"`, saves, noEstimate)
		s.gang("second", "red", 8, day, 7*day, saves)
		s.gang("newcomer", "blue", 1, 2*day, time.Hour)
		got, want := s.run(t, 3*day).summary, name == report.Ours
		if (got.Moves > 0) != want || (got.Preemptions > got.Moves) != want {
			t.Errorf("%s: %d preemptions, of which %d are moves", name, got.Preemptions, got.Moves)
		}
	}
}

func TestReservation_TrueEstimateDoesNotLengthenTheWait(t *testing.T) {
	for _, others := range []string{noEstimate, `estimate = "5m"`} {
		atScales(t, uniform, func(t *testing.T, s *situation) {
			const each = 2 * time.Hour
			s.stream("red", s.gpus/3, each, day, others)
			var silent scenario
			silent.WriteString(s.String())
			silent.gang("wide", "blue", s.gpus, s.late, s.long, noEstimate)
			s.gang("wide", "blue", s.gpus, s.late, s.long)
			s.run(t, day).startsWithin("wide", min(3*each, silent.run(t, day).gangs["wide"].waits[0].to-s.late))
		})
	}
}

func TestReservation_BackfillContinuesBehindALongGang(t *testing.T) {
	for _, estimate := range []string{noEstimate, `estimate = "5m"`} {
		atScales(t, uniform, func(t *testing.T, s *situation) {
			s.gang("obstacle", "red", 8, 0, s.long, estimate)
			s.gang("wide", "blue", s.gpus, s.late, time.Hour, estimate)
			s.gang("overrun", "green", 1, s.late+time.Minute, 40*time.Minute, series(12, 40*time.Minute), estimate)
			s.gang("short", "gray", 1, s.long/2, 2*time.Minute)
			h := s.run(t, sim.Forever)
			h.startsWithin("short", time.Hour)
			h.startsWithin("wide", s.long-s.late+time.Hour)
		})
	}
}

func TestReservation_CountedPerGPUModel(t *testing.T) {
	atScales(t, mixed, func(t *testing.T, s *situation) {
		s.gang("backlog", "red", s.gpus/2, 0, s.long, series(5+s.nodes, 0), onH100)
		s.stream("red", s.gpus/4, time.Hour, day, onA100)
		s.gang("wide", "red", s.gpus/2, s.late, time.Hour, onA100)
		s.run(t, s.late+3*time.Hour).startsWithin("wide", time.Hour)
	})
}

func TestPlacement_LeavesRequestedGPUsToOthers(t *testing.T) {
	for _, model := range []string{onH100, onA100} {
		atScales(t, mixed, func(t *testing.T, s *situation) {
			s.gang("flexible", "red", 4, 0, s.long, saves)
			s.gang("specific", "blue", s.gpus/2, 0, time.Hour, model)
			h := s.run(t, day)
			h.startsWithin("flexible", 0)
			h.startsWithin("specific", 0)
		})
	}
}
