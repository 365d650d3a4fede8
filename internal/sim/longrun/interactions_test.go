package longrun

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
)

// These tests cover cases in which one rule could defeat another. Each simulates only as long as its outcome needs.

const (
	week = 7 * day
	// reviewed is ample time for a reclaim or a move.
	reviewed  = 30 * time.Minute
	allMemory = `memory = "512GiB"`
)

func onNodes(count int, more ...string) *scenario {
	s := new(scenario)
	s.block("cluster", "node n {; count = %d; %s; }", count, strings.Join(more, ";"))
	return s
}

func onOneH100Node(a100Nodes int) *scenario {
	s := new(scenario)
	s.block("cluster", "node h { count = 1 }; node a {; count = %d; %s; }", a100Nodes, onA100)
	return s
}

// fragment leaves a movable gang on each of some nodes, whose other GPUs are free after half an hour.
func (s *scenario) fragment(nodes, gpus int, more ...string) {
	for i := range nodes {
		at := time.Duration(2*i) * time.Second
		s.gang(fmt.Sprint("straggler", i), "red", gpus, at, week, append(more, saves)...)
		s.gang(fmt.Sprint("filler", i), "red", 8-gpus, at+time.Second, 30*time.Minute)
	}
}

func TestFairShare_NoTurnForAGangThatCannotReturnIt(t *testing.T) {
	for _, c := range []struct{ incumbent, newcomer int }{{32, 1}, {8, 32}} {
		s := onNodes(4)
		s.gang("incumbent", "red", c.incumbent, 0, 10*time.Hour, series(32/c.incumbent, 0), saves)
		s.gang("newcomer", "blue", c.newcomer, time.Hour, week)
		h := s.run(t, day)
		h.stops("red", scheduler.Preempted, 0)
		h.startsWithin("newcomer", 9*time.Hour)
	}
}

func TestFairShare_ShortGangDoesNotLetALongOneIn(t *testing.T) {
	s := onNodes(4)
	s.gang("incumbent", "red", 32, 0, 10*time.Hour, saves)
	s.gang("short", "blue", 1, time.Hour, 5*time.Minute, saves)
	s.gang("long", "blue", 1, 61*time.Minute, week)
	s.run(t, day).finishesWithin("incumbent", 11*time.Hour)
}

func TestFairShare_ReclaimsBehindBlockedGangs(t *testing.T) {
	s := onNodes(4)
	s.gang("obstacle", "red", 8, 0, week)
	s.gang("incumbent", "red", 8, 0, week, series(3, 0), saves)
	s.gang("wide", "blue", 32, time.Hour, time.Hour, series(5, 0))
	s.gang("small", "blue", 1, 2*time.Hour, time.Hour)
	s.run(t, 3*time.Hour).startsWithin("small", reviewed)
}

func TestFairShare_IgnoresGPUModelsWithoutDemand(t *testing.T) {
	for _, c := range []struct{ elsewhere, incumbents int }{{2, 8}, {4, 16}} {
		s := onOneH100Node(4)
		s.gang("elsewhere", "blue", 8, 0, week, series(c.elsewhere, 0), onA100, saves)
		s.gang("incumbent", "red", 1, 0, week, series(c.incumbents, 0), onH100, saves)
		s.gang("newcomer", "blue", 1, time.Hour, time.Hour, onH100, saves)
		s.run(t, 2*time.Hour).startsWithin("newcomer", reviewed)
	}
}

func TestFairShare_EqualDominantSharesAreStable(t *testing.T) {
	s := onNodes(4, allMemory)
	s.gang("narrow", "red", 1, 0, week, series(4, 0), allMemory, saves)
	s.gang("wide", "blue", 8, 0, week, series(4, 0), `memory = "1GiB"`, saves)
	h := s.run(t, 2*day)
	h.stops("red", scheduler.Preempted, 0)
	h.stops("blue", scheduler.Preempted, 0)
	if got := h.held("red") / (h.held("red") + h.held("blue")/8); math.Abs(got-0.5) > 0.05 {
		t.Errorf("red has %.2f of the node time, want half", got)
	}
}

func TestFairShare_WideGangsTakeTurnsBesideANarrowOne(t *testing.T) {
	s := onNodes(4)
	s.block("tenant red", "weight = 10")
	s.block("tenant blue", "weight = 5")
	s.gang("red", "red", 24, 0, 5*week, series(2, 0), saves)
	s.gang("green", "green", 8, 0, 5*week, series(2, 0), saves)
	s.gang("blue", "blue", 24, 0, 5*week, series(2, 0), saves)
	h := s.run(t, 10*day)
	if got := h.held("blue") / (h.held("red") + h.held("blue")); math.Abs(got-1.0/3) > 0.05 {
		t.Errorf("blue has %.2f of the wide gangs' time, want a third", got)
	}
}

func TestGuarantee_OverridesProtectionForLostWork(t *testing.T) {
	for _, preemptor := range []string{"red", "blue"} {
		s := onNodes(4)
		s.block("tenant blue", "guaranteed = 16")
		s.gang("borrower", "red", 32, 0, week)
		s.gang("first", preemptor, 1, day, time.Minute, interactive)
		s.gang("owner", "blue", 8, day+time.Hour, time.Hour)
		h := s.run(t, day+2*time.Hour)
		h.startsWithin("first", grace)
		h.startsWithin("owner", grace)
	}
}

func TestGuarantee_TakesAnotherVictimThanAProtectedBorrower(t *testing.T) {
	s := onNodes(2)
	s.block("tenant blue", "guaranteed = 8")
	s.gang("obstacle", "green", 8, 0, 9*time.Hour, interactive)
	s.gang("borrower", "red", 8, 0, week)
	s.gang("owner", "blue", 8, time.Hour, time.Minute, series(7, time.Hour))
	s.gang("other", "green", 8, 9*time.Hour, week)
	s.gang("last", "blue", 8, 10*time.Hour, time.Minute)
	h := s.run(t, 11*time.Hour)
	h.startsWithin("last", grace)
	h.stops("green", scheduler.Preempted, 1)
}

func TestGuarantee_ReclaimsBorrowedMemory(t *testing.T) {
	for _, guaranteed := range []int{4, 16} {
		s := onNodes(4, allMemory)
		s.block("tenant red", "guaranteed = %d", guaranteed)
		s.block("tenant blue", "guaranteed = 16")
		s.gang("borrower", "red", 1, 0, week, series(4, 0), allMemory, saves)
		s.gang("owner", "blue", 8, time.Hour, time.Hour, `memory = "50GiB"`)
		h := s.run(t, 2*time.Hour)
		h.startsWithin("owner", grace)
		h.stops("red", scheduler.Preempted, 1)
	}
}

func TestMinShare_DoesNotWithholdTheLastNode(t *testing.T) {
	s := onNodes(20)
	s.gang("rest", "green", 152, 0, week)
	s.gang("small", "red", 1, 0, week, background, saves)
	s.gang("node", "blue", 8, time.Hour, time.Hour)
	s.run(t, 2*time.Hour).startsWithin("node", reviewed)
}

func TestMinShare_DoesNotFragmentEveryNode(t *testing.T) {
	s := onNodes(20)
	s.block("tier background", "min_share = 0.2")
	s.gang("spread", "red", 20, 0, week, "gpus_per_node = 1", background, saves)
	s.gang("node", "blue", 8, time.Hour, time.Hour)
	s.run(t, 2*time.Hour).startsWithin("node", reviewed)
}

func TestMinShare_DoesNotWithholdAGPUModel(t *testing.T) {
	for _, tenant := range []string{"red", "blue"} {
		s := onOneH100Node(20)
		s.gang("training", "red", 8, 0, week, onH100, background, saves)
		s.gang("preview", tenant, 1, time.Hour, 30*time.Second, onH100, interactive)
		s.run(t, 2*time.Hour).startsWithin("preview", review+grace)
	}
}

func TestMinShare_CreditYieldsToTwoTiersUp(t *testing.T) {
	for _, estimate := range []string{"", noEstimate} {
		s := onNodes(4)
		s.gang("first", "blue", 32, 0, 3*day)
		s.gang("training", "red", 32, time.Minute, week, background, saves)
		s.gang("preview", "blue", 8, 3*day+time.Hour, 6*time.Minute, interactive, estimate)
		s.run(t, 4*day).startsWithin("preview", grace)
	}
}

func TestFlood_PassesTheBacklogWithoutPreempting(t *testing.T) {
	s := onNodes(4)
	s.gang("flood", "red", 8, 0, 2*day, series(8, 0), interactive, saves)
	s.gang("lower", "blue", 1, time.Hour, 10*time.Minute)
	h := s.run(t, 2*day+2*time.Hour)
	h.finishesWithin("lower", 2*day)
	h.stops("red", scheduler.Preempted, 0)
}

func TestQuota_SiblingReclaimsWithinAnOrganization(t *testing.T) {
	for name, c := range map[string]struct {
		guaranteed, gpus int
		wait             time.Duration
	}{"guarantee": {8, 8, grace}, "fair share": {0, 1, reviewed}} {
		t.Run(name, func(t *testing.T) {
			s := onNodes(4)
			s.block("organization lab", "max_gpus = 16")
			s.block("tenant red", `organization = "lab"`)
			s.block("tenant blue", `organization = "lab"; guaranteed = %d`, c.guaranteed)
			s.gang("incumbent", "red", 8, 0, week, series(2, 0), saves)
			s.gang("sibling", "blue", c.gpus, time.Hour, time.Hour)
			h := s.run(t, 3*time.Hour)
			h.startsWithin("sibling", c.wait)
			h.stops("red", scheduler.Preempted, 1)
		})
	}
}

func TestQuota_NotHeldForAGangThatWaitsForCapacity(t *testing.T) {
	for _, guaranteed := range []int{0, 8} {
		s := onNodes(4)
		s.block("tenant red", "max_gpus = 16; guaranteed = %d", guaranteed)
		s.gang("obstacle", "blue", 24, 0, day)
		s.gang("wide", "red", 16, time.Hour, time.Hour)
		s.gang("short", "red", 1, 2*time.Hour, 10*time.Minute, background, saves)
		h := s.run(t, 2*day)
		h.startsWithin("short", 0)
		h.startsWithin("wide", day-time.Hour)
	}
}

func TestQuota_PreemptsBehindABlockedGang(t *testing.T) {
	s := onNodes(4)
	s.block("tenant red", "max_gpus = 16")
	s.gang("obstacle", "red", 8, 0, week)
	s.gang("training", "red", 8, 0, week, background, saves)
	s.gang("wide", "red", 16, time.Hour, time.Hour)
	s.gang("short", "red", 1, 2*time.Hour, 30*time.Second)
	s.run(t, 3*time.Hour).startsWithin("short", grace)
}

func TestConsolidation_MovesBehindBlockedGangs(t *testing.T) {
	for estimate, blocked := range map[string]int{"": 5, noEstimate: 1} {
		s := onNodes(4)
		s.fragment(4, 1, estimate)
		s.gang("wide", "red", 32, 90*time.Minute, time.Hour, series(blocked, 0), estimate)
		s.gang("node", "red", 8, 2*time.Hour, time.Hour, estimate)
		h := s.run(t, 3*time.Hour)
		h.startsWithin("node", reviewed)
		h.stops("red", scheduler.Moved, 1)
	}
}

func TestConsolidation_SkipsGangsWithoutADestination(t *testing.T) {
	s := onNodes(41)
	s.fragment(40, 5)
	s.gang("movable", "red", 2, 2*time.Minute, week, series(3, 0), saves)
	s.gang("node", "red", 8, time.Hour, time.Hour)
	h := s.run(t, 2*time.Hour)
	h.startsWithin("node", review+grace)
	h.stops("red", scheduler.Moved, 3)
}

func TestReservation_ReclaimsTheTenantsOwnBackfill(t *testing.T) {
	s := onNodes(4)
	s.gang("obstacle", "red", 8, 0, 2*time.Hour)
	s.gang("wide", "red", 32, time.Hour, time.Hour)
	s.gang("backfill", "red", 1, 61*time.Minute, week, noEstimate, saves)
	h := s.run(t, 4*time.Hour)
	h.startsWithin("backfill", 0)
	h.startsWithin("wide", time.Hour+reviewed)
	h.losesNothing()
}

func TestReservation_BackfillContinuesBehindAProtectedGang(t *testing.T) {
	s := onNodes(4)
	s.gang("protected", "red", 8, 0, week, background)
	s.gang("preview", "red", 32, day, 30*time.Second, interactive)
	s.gang("wide", "blue", 32, day+time.Hour, time.Hour)
	s.gang("short", "green", 1, day+2*time.Hour, 10*time.Minute)
	s.run(t, day+3*time.Hour).startsWithin("short", 0)
}

// leasing has a gang with checkpoints restart on GPUs that a wide gang has reserved for hour 11.
func leasing(previews string) *scenario {
	s := onNodes(4)
	s.gang("lessee", "red", 8, 0, week, saves)
	s.gang("burst", previews, 32, time.Hour, 10*time.Minute, interactive)
	s.gang("obstacle", previews, 8, 61*time.Minute, 10*time.Hour, interactive)
	s.gang("holder", "blue", 32, 62*time.Minute, 10*time.Hour)
	return s
}

func TestLease_PassesToAGangThatOvertakesTheHolder(t *testing.T) {
	s := leasing("green")
	s.gang("backfill", "blue", 16, 2*time.Hour, 8*time.Hour)
	s.gang("lighter", "yellow", 32, 3*time.Hour, 10*time.Hour)
	s.run(t, day).startsWithin("lighter", 8*time.Hour+reviewed)
}

func TestLease_TakenByALowerTierDelaysOthersOnlyByItsCredit(t *testing.T) {
	const minRun = 5 * time.Hour
	for _, gpus := range []int{24, 32} {
		s := leasing("green")
		s.gang("sweep", "yellow", gpus, 2*time.Hour, week, background, checkpoint(time.Hour, 2*time.Minute, 3*time.Minute))
		s.run(t, day).startsWithin("holder", 10*time.Hour+minRun+reviewed)
		s.gang("draft", "pink", 16, 11*time.Hour+30*time.Minute, 30*time.Second, interactive)
		s.run(t, day).startsWithin("draft", 5*time.Minute)
	}
}

func TestLease_IsNotTakenFromTwoTiersDown(t *testing.T) {
	for _, gpus := range []int{24, 32} {
		s := onNodes(4)
		s.block("tenant green", "guaranteed = 32")
		s.gang("lessee", "red", 8, 0, week, interactive, saves)
		s.gang("burst", "green", 32, time.Hour, 10*time.Minute, interactive)
		s.gang("obstacle", "green", 8, 61*time.Minute, 10*time.Hour, interactive)
		s.gang("holder", "blue", 32, 62*time.Minute, 10*time.Hour, interactive)
		s.gang("sweep", "yellow", gpus, 2*time.Hour, week, background, checkpoint(time.Hour, 2*time.Minute, 3*time.Minute))
		s.run(t, day).startsWithin("holder", 11*time.Hour)
	}
}

func TestLease_EndsOnceAGuaranteeProtectsIt(t *testing.T) {
	s := leasing("red")
	s.block("tenant red", "guaranteed = 8")
	s.gang("small", "yellow", 1, 20*time.Hour, time.Hour)
	s.run(t, day).startsWithin("small", 0)
}

func TestQuota_GangsThatCannotFreeItReserveNothing(t *testing.T) {
	s := onNodes(4)
	s.block("organization o", "max_gpus = 16")
	s.block("tenant red", `organization = "o"`)
	s.block("tenant blue", `organization = "o"; guaranteed = 8`)
	s.gang("sibling", "red", 16, 0, week, interactive)
	s.gang("capped", "blue", 1, time.Minute, time.Hour, series(8, 0))
	s.gang("stream", "green", 1, 0, time.Hour, series(60, 10*time.Minute))
	s.gang("wide", "yellow", 16, 2*time.Hour, time.Hour)
	s.run(t, 12*time.Hour).startsWithin("wide", time.Hour)
}

func TestQuota_ShortGangPreemptsBehindALongOneOfItsShape(t *testing.T) {
	s := onNodes(4)
	s.block("tenant red", "max_gpus = 8")
	s.gang("obstacle", "blue", 16, 0, day, interactive)
	s.gang("training", "red", 8, 0, day, background, saves)
	s.gang("wide", "blue", 32, time.Hour, time.Hour, interactive)
	s.gang("long", "red", 8, 2*time.Hour, week)
	s.gang("short", "red", 8, 3*time.Hour, time.Minute)
	s.run(t, 4*time.Hour).startsWithin("short", grace)
}
