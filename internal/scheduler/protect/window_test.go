package protect_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

// In these tests, a window reserves nodes for the tenant lab from opens until closes.
const (
	opens  = 4 * time.Hour
	closes = 10 * time.Hour
)

var savesSlowly = Checkpoint(time.Hour, 10*time.Minute, time.Minute)

// reserved returns a cluster in which the given nodes, or else all, are reserved from the start of the scenario.
func reserved(count int, nodes ...string) *Scenario {
	s := OnNodes(count)
	s.Reserve("lab", 0, opens, closes, nodes...)
	s.Block("tenant lab", "weight = 1")
	return s
}

func requireNode(t *testing.T, h *History, id gang.ID, want string) {
	t.Helper()
	if got := h.Gangs[id].Attempts[0].Members[0].Node; got != want {
		t.Errorf("%s started on %s, want %s", id, got, want)
	}
}

func requireStart(t *testing.T, h *History, id gang.ID, want time.Duration) {
	t.Helper()
	if got := h.Gangs[id].Waits[0].To; got != want {
		t.Errorf("%s started at %s, want %s", id, got, want)
	}
}

func TestTenantWindow_GangsThatSaveLeaveInTime(t *testing.T) {
	for _, saves := range []string{SavesIn30s, savesSlowly} {
		s := reserved(2)
		s.Gang("training", "red", 16, 0, Day, Interactive, NoEstimate, saves)
		s.Gang("paper", "lab", 16, opens, time.Hour, Background)
		h := s.Run(t, 2*Day)
		h.StartsWithin("training", 0)
		h.Holds("red", opens-25*time.Minute, 16)
		h.StartsWithin("paper", 0)
		h.Stops("red", scheduler.Reserved, 1)
		h.FinishesWithin("training", Day+7*time.Hour)
		h.LosesNothing()
	}
}

func TestTenantWindow_WhoMayStartBeforeIt(t *testing.T) {
	const late = opens - 5*time.Minute
	for name, c := range map[string]struct {
		at, duration time.Duration
		attributes   []string
		start        time.Duration
	}{
		"an estimate that ends in time":          {time.Hour, 3 * time.Hour, nil, time.Hour},
		"an estimate that ends too late":         {time.Hour, 3*time.Hour + time.Minute, nil, closes},
		"no estimate":                            {time.Hour, time.Minute, []string{NoEstimate}, closes},
		"a max_run that ends in time":            {time.Hour, time.Hour, []string{NoEstimate, `max_run = "3h"`}, time.Hour},
		"a max_run that ends too late":           {time.Hour, time.Hour, []string{NoEstimate, `max_run = "4h"`}, closes},
		"a short gang that runs into it":         {late, 10 * time.Minute, nil, late},
		"a gang that saves, but has no time":     {late, Day, []string{SavesIn30s}, opens},
		"not preemptible, with an estimate":      {time.Hour, time.Minute, []string{Pinned}, closes},
		"not preemptible, with an early max_run": {time.Hour, time.Minute, []string{Pinned, `max_run = "1h"`}, time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			s := reserved(1)
			s.Gang("other", "red", 8, c.at, c.duration, c.attributes...)
			h := s.Run(t, 2*Day)
			requireStart(t, h, "other", c.start)
			h.LosesNothing()
		})
	}
}

func TestTenantWindow_LendsIdleGPUsToGangsThatYieldAtOnce(t *testing.T) {
	const at = opens + time.Hour
	for name, c := range map[string]struct {
		duration   time.Duration
		attributes []string
		start      time.Duration
	}{
		"saves quickly":   {Week, []string{SavesIn30s, NoEstimate}, at},
		"saves slowly":    {Week, []string{savesSlowly}, closes},
		"is short":        {14 * time.Minute, nil, at},
		"cannot save":     {20 * time.Minute, nil, closes},
		"has no estimate": {time.Minute, []string{NoEstimate}, closes},
		"not preemptible": {time.Minute, []string{Pinned, SavesIn30s}, closes},
	} {
		t.Run(name, func(t *testing.T) {
			s := reserved(1)
			s.Gang("other", "red", 8, at, c.duration, append(c.attributes, Interactive)...)
			s.Gang("paper", "lab", 8, at+10*time.Minute, time.Hour, Background)
			h := s.Run(t, Day)
			requireStart(t, h, "other", c.start)
			h.StartsWithin("paper", 30*time.Second)
		})
	}
}

func TestTenantWindow_TakesBackGPUsDespiteAGuarantee(t *testing.T) {
	s := reserved(4)
	s.Block("tenant red", "guaranteed = 32")
	s.Gang("borrower", "red", 8, opens, Week, Interactive, SavesIn30s, Series(4, 0))
	s.Gang("paper", "lab", 8, opens+time.Hour, 2*time.Hour, Background, Series(3, 0))
	h := s.Run(t, closes)
	h.AllStartWithin("paper", 30*time.Second)
	h.Holds("red", opens+2*time.Hour, 8)
	h.Holds("red", opens+4*time.Hour, 32)
	h.Stops("lab", scheduler.Preempted, 0)
	h.LosesNothing()
}

func TestTenantWindow_FalseEstimateGainsNothing(t *testing.T) {
	s := reserved(1)
	s.Gang("liar", "red", 8, opens-time.Hour, Day, Interactive, Estimate(5*time.Minute))
	s.Gang("paper", "lab", 8, opens, time.Hour)
	h := s.Run(t, Day)
	h.StartsWithin("paper", 0)
	h.Holds("red", closes-time.Minute, 0) // The same estimate does not work twice.
}

func TestTenantWindow_LearnedEstimateRisksUnderFifteenMinutes(t *testing.T) {
	s := reserved(1)
	s.Gang("usual", "red", 8, opens, 5*time.Minute, Learned(5*time.Minute))
	s.Gang("unusual", "red", 8, opens+time.Hour, 3*time.Hour, Learned(5*time.Minute))
	s.Gang("paper", "lab", 8, opens+3*time.Hour, time.Hour)
	h := s.Run(t, Day)
	h.FinishesWithin("usual", 5*time.Minute)
	attempts := h.Gangs["unusual"].Attempts
	if len(attempts) != 2 || attempts[0].To-attempts[0].From >= MaxWait || attempts[1].From != closes {
		t.Errorf("got %d attempts, the first from %s to %s; want one under 15 minutes, and one after the window", len(attempts), attempts[0].From, attempts[0].To)
	}
}

func TestTenantWindow_ProtectsAdmittedGangsUntilItEnds(t *testing.T) {
	s := reserved(1)
	s.Block("tenant red", "guaranteed = 8")
	s.Gang("paper", "lab", 8, opens-time.Hour, Day, Background, SavesIn30s)
	s.Gang("draft", "red", 8, opens+time.Hour, time.Minute, Interactive)
	s.Gang("peer", "blue", 8, opens+time.Hour, time.Hour, Background, SavesIn30s)
	h := s.Run(t, 2*Day)
	h.StartsWithin("paper", 0)
	if first := h.Gangs["paper"].Attempts[0]; first.Ordered != closes {
		t.Errorf("the admitted gang was first stopped at %s, want the end of the window", first.Ordered)
	}
}

func TestTenantWindow_DoesNotProtectOtherNodes(t *testing.T) {
	s := reserved(2, "n-0")
	s.Gang("wide", "lab", 16, opens, Day, SavesIn30s)
	s.Gang("draft", "red", 8, opens+time.Hour, time.Minute, Interactive)
	s.Run(t, Day).StartsWithin("draft", time.Minute)
}

func TestTenantWindow_AdmittedTenantKeepsItsOwnTiers(t *testing.T) {
	s := reserved(1)
	s.Gang("sweep", "lab", 8, opens, Day, SavesIn30s)
	s.Gang("draft", "lab", 8, opens+time.Hour, time.Minute, Interactive)
	s.Run(t, Day).StartsWithin("draft", time.Minute)
}

func TestTenantWindow_AdmittedGangsPreferItsNodesAndOthersAvoidThem(t *testing.T) {
	for _, node := range []string{"n-0", "n-1"} {
		other := map[string]string{"n-0": "n-1", "n-1": "n-0"}[node]
		for _, at := range []time.Duration{opens - time.Hour, opens + time.Hour} {
			for tenant, want := range map[string]string{"lab": node, "red": other} {
				s := reserved(2, node)
				s.Gang("training", tenant, 8, at, 2*time.Hour, SavesIn30s)
				requireNode(t, s.Run(t, Day), "training", want)
			}
		}
	}
}

// runningBeforePlan returns a scenario in which a gang of ten hours holds n-0 before that node is reserved.
func runningBeforePlan(nodes int, attributes ...string) *Scenario {
	s := OnNodes(nodes)
	s.Block("tenant lab", "weight = 1")
	s.Gang("old", "red", 8, 0, 10*time.Hour, attributes...)
	s.Reserve("lab", time.Hour, opens, closes, "n-0")
	return s
}

func TestTenantWindow_RunningGangThatCannotSaveIsTheLastResort(t *testing.T) {
	unneeded := runningBeforePlan(1, NoEstimate)
	unneeded.Run(t, Day).LosesNothing()

	avoidable := runningBeforePlan(2, NoEstimate)
	avoidable.Gang("paper", "lab", 8, opens, time.Hour)
	h := avoidable.Run(t, Day)
	requireNode(t, h, "old", "n-0")
	h.StartsWithin("paper", 0)
	h.LosesNothing()

	needed := runningBeforePlan(1, NoEstimate, Interactive)
	needed.Gang("paper", "lab", 8, opens-time.Hour, time.Hour)
	requireStart(t, needed.Run(t, Day), "paper", opens)
}

func TestTenantWindow_NeverStopsAGangThatIsNotPreemptible(t *testing.T) {
	s := runningBeforePlan(1, Pinned, SavesIn30s)
	s.Gang("paper", "lab", 8, opens, time.Hour, Interactive)
	s.Run(t, Day).FinishesWithin("old", 10*time.Hour+time.Minute)
}

func TestTenantWindow_GivesNoPrecedenceOnOtherNodes(t *testing.T) {
	s := reserved(2, "n-0")
	s.Gang("sweep", "lab", 8, opens, time.Hour, Series(20, 0))
	s.Gang("other", "red", 8, opens+time.Minute, time.Hour)
	s.Run(t, Day).StartsWithin("other", time.Hour)
}

// Other tenants' blocked gangs use up the tier's reservations here.
func TestTenantWindow_NarrowAdmittedGangsDoNotStarveAWideOne(t *testing.T) {
	s := reserved(4)
	s.Gang("blocked", "red", 8, opens-time.Minute, time.Hour, Series(8, 0))
	s.Gang("early", "lab", 8, opens, time.Hour, Series(3, 10*time.Minute))
	s.Gang("wide", "lab", 32, opens+25*time.Minute, time.Hour)
	s.Gang("narrow", "lab", 8, opens+30*time.Minute, time.Hour, Series(12, 10*time.Minute))
	s.Run(t, Day).StartsWithin("wide", time.Hour)
}

func TestTenantWindow_GangWiderThanItTakesBorrowedNodesToo(t *testing.T) {
	s := reserved(2, "n-0")
	s.Gang("brief", "blue", 8, opens, 30*time.Minute)
	s.Gang("borrower", "red", 8, opens+time.Minute, Week, Interactive, SavesIn30s)
	s.Gang("wide", "lab", 16, opens+time.Hour, time.Hour, Background)
	h := s.Run(t, Day)
	requireNode(t, h, "borrower", "n-0")
	h.StartsWithin("wide", 30*time.Second)
}

// Gangs of all kinds compete here. The simulator fails the test if they preempt each other endlessly.
func TestTenantWindow_GeneratedWorkloads(t *testing.T) {
	kinds := [][]string{nil, {NoEstimate}, {Learned(5 * time.Minute)}, {Saves}, {SavesIn30s, NoEstimate}, {savesSlowly}}
	durations := []time.Duration{time.Minute, 12 * time.Minute, time.Hour, 7 * time.Hour}
	for seed := range uint64(12) {
		rng := rand.New(rand.NewPCG(seed, 0))
		s := reserved(4, "n-0", "n-1")
		s.Block("tenant red", "guaranteed = 16")
		for i := range 30 {
			tenant := []string{"lab", "red", "blue"}[rng.IntN(3)]
			attributes := append([]string{[]string{Interactive, "", Background}[rng.IntN(3)]}, kinds[rng.IntN(len(kinds))]...)
			at := time.Duration(rng.Int64N(int64(closes/time.Minute))) * time.Minute
			s.Gang(fmt.Sprint("g", i), tenant, []int{2, 8, 16, 24}[rng.IntN(4)], at, durations[rng.IntN(len(durations))], attributes...)
		}
		h := s.Run(t, closes)
		for _, g := range h.Gangs {
			if g.Spec.Tenant == "lab" && g.Spec.GPUs <= 16 {
				requireNoWaitBesideOthers(t, h, g, seed)
			}
		}
	}
}

// requireNoWaitBesideOthers fails the test if an admitted gang waits for five minutes of the window while no admitted
// gang uses the nodes n-0 and n-1.
func requireNoWaitBesideOthers(t *testing.T, h *History, g *Life, seed uint64) {
	t.Helper()
	const limit = 5 * time.Minute
	for _, wait := range g.Waits {
		for from := max(wait.From, opens); from+limit <= min(wait.To, closes); from += limit {
			usesWindow := func(a *Attempt) bool {
				onReserved := slices.ContainsFunc(a.Members, func(m gang.Member) bool { return m.Node == "n-0" || m.Node == "n-1" })
				return a.Gang.Spec.Tenant == "lab" && onReserved && a.Overlap(Span{From: from, To: from + limit}) > 0
			}
			if !slices.ContainsFunc(h.Attempts, usesWindow) {
				t.Fatalf("seed %d: %s waited from %s, although its tenant used no reserved GPU", seed, g.ID, from)
			}
		}
	}
}

func TestTenantWindow_SlowSaverBorrowsNothingOnALearnedEstimate(t *testing.T) {
	s := reserved(1)
	s.Gang("training", "red", 8, opens+time.Minute, Day, Learned(5*time.Minute), Checkpoint(6*time.Hour, 20*time.Minute, time.Minute))
	s.Gang("paper", "lab", 8, opens+3*time.Hour, time.Hour)
	h := s.Run(t, 2*Day)
	h.StartsWithin("paper", 0)
	h.LosesNothing()
}

func TestMaintenanceWindow_GangWithoutEstimatePrefersOtherNodes(t *testing.T) {
	for name, estimate := range map[string]string{"no estimate": NoEstimate, "a learned estimate": Learned(time.Hour)} {
		for serviced, other := range map[string]string{"n-0": "n-1", "n-1": "n-0"} {
			t.Run(name+" on "+serviced, func(t *testing.T) {
				s := OnNodes(2)
				s.Block("maintenance firmware", "from = %q; until = %q; nodes = [%q]", opens, closes, serviced)
				s.Block("maintenance power", "from = %q; until = %q", Week, Week+Day)
				s.Gang("first", "red", 8, time.Minute, Day, estimate)
				s.Gang("second", "red", 8, 2*time.Minute, time.Hour, estimate)
				h := s.Run(t, 2*Day)
				requireNode(t, h, "first", other)
				h.StartsWithin("second", 0)
			})
		}
	}
}
