package sim

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// simulate runs a scenario on an engine, checks each record, and returns the output.
func simulate(s *config.Scenario, e Engine, until time.Duration) (string, *Checker, error) {
	var out bytes.Buffer
	checker := NewChecker(s)
	write := WriteJSON(&out)
	var last *Summary
	lives, err := Run(s, e, Options{Until: until}, func(r Record) error {
		last, _ = r.Fact.(*Summary)
		return errors.Join(checker.Check(r), write(r))
	})
	if err == nil {
		err = checkTotals(lives, last)
	}
	return out.String(), checker, err
}

// checkTotals checks that gangs were waiting whenever they were not running, and that the summary is the sum of the
// gangs' statistics.
func checkTotals(lives []Life, s *Summary) error {
	var lost, loading float64
	for _, l := range lives {
		lost += l.Lost
		loading += l.Loading
		ran := time.Duration(l.Held / float64(l.Gang.Spec.GPUs) * float64(time.Second))
		if lifetime := l.Ended - l.Gang.At; l.Arrived && len(l.Gang.Spec.Elastic) == 0 && (lifetime-l.Waited-ran).Abs() > time.Microsecond {
			return fmt.Errorf("gang %s existed for %s, which is not the sum of its wait, %s, and its time on GPUs, %s", l.Gang.ID, lifetime, l.Waited, ran)
		}
		if !l.Arrived && l.Ended > 0 {
			return fmt.Errorf("gang %s ended without having arrived", l.Gang.ID)
		}
	}
	if g := s.GPUSeconds; !near(float64(g.Lost), lost) || !near(float64(g.Loading), loading) {
		return fmt.Errorf("gangs lost %g GPU-seconds and loaded for %g, and the summary says %g and %g", lost, loading, g.Lost, g.Loading)
	}
	return nil
}

// TestScenarios_MatchGoldenFiles runs each scenario in testdata, and compares its output with the .txt file of the same name.
func TestScenarios_MatchGoldenFiles(t *testing.T) {
	files, err := filepath.Glob("testdata/*.hcl")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scenarios: %v", err)
	}
	for _, name := range files {
		t.Run(strings.TrimSuffix(filepath.Base(name), ".hcl"), func(t *testing.T) {
			src, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			s := parseScenario(t, string(src))
			out, checker, err := simulate(s, scheduler.New(s.Rules), Forever)
			if err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			if left := checker.Unfinished(); len(left) > 0 {
				t.Errorf("gangs %v never finished", left)
			}
			if again, _, _ := simulate(s, scheduler.New(s.Rules), Forever); again != out {
				t.Errorf("two runs have different output:\n%s\nand\n%s", out, again)
			}
			compareGolden(t, strings.TrimSuffix(name, ".hcl")+".txt", out)
		})
	}
}

// A simulation can end early. Running attempts are then charged, and gangs that had not arrived are omitted.
func TestRun_EndsAtUntil(t *testing.T) {
	s := parseScenario(t, "cluster {\n node \"n\" {}\n}\n"+oneGang(checkpointBlock)+"gang \"late\" {\n at = \"1h\"\n gpus = 8\n duration = \"1s\"\n}\n")
	for until, want := range map[time.Duration]string{
		0:                `{"t":0,"event":"summary","gpu_seconds":{"capacity":0,"useful":0,`,
		seconds(25.0005): `{"t":25.0005,"event":"summary","gpu_seconds":{"capacity":200.004,"useful":200.004,`,
		seconds(100):     `{"t":100,"event":"summary","gpu_seconds":{"capacity":800,"useful":480,`,
	} {
		out, _, err := simulate(s, scheduler.New(s.Rules), until)
		if err != nil || !strings.Contains(out, want) || strings.Contains(out, "late") {
			t.Errorf("until %s: %v\n%s\nwant %s", until, err, out, want)
		}
	}
}

// Gangs that can never run again do not keep a simulation from ending.
func TestRun_EndsWhenNoGangCanRun(t *testing.T) {
	s := parseScenario(t, "cluster {\n node \"n\" {}\n}\n"+oneGang("")+eventBlock("20s", "node_down", "node = \"n\""))
	out, checker, err := simulate(s, scheduler.New(s.Rules), Forever)
	if err != nil || !slices.Equal(checker.Unfinished(), []gang.ID{"A"}) || !strings.Contains(out, `"makespan":20`) {
		t.Errorf("got error %v and unfinished gangs %v, want only A unfinished and a makespan of 20\n%s", err, checker.Unfinished(), out)
	}
}

// An engine that keeps setting timers and decides nothing does not keep a simulation from ending, whatever times it returns.
func TestRun_EndsIfTheEngineOnlySetsTimers(t *testing.T) {
	s := parseScenario(t, "cluster {\n node \"n\" {}\n}\n"+oneGang(""))
	e := &stubEngine{waits: true, decide: func(scheduler.Event) ([]scheduler.Decision, error) { return nil, nil }}
	nextCalls := 0
	e.next = func() (time.Time, bool) {
		nextCalls++
		return epoch.Add(time.Duration(nextCalls) * time.Minute), true
	}
	out, checker, err := simulate(s, e, Forever)
	if err != nil || len(checker.Unfinished()) != 1 || nextCalls > maxIdleRounds+10 {
		t.Errorf("got error %v after %d calls of Next, want an end after about maxIdleRounds calls\n%s", err, nextCalls, out)
	}
	e.next = func() (time.Time, bool) { return epoch.Add(-time.Hour), true }
	if out, _, err := simulate(s, e, Forever); err == nil || !strings.Contains(err.Error(), "converge") {
		t.Errorf("got error %v, want one about not converging\n%s", err, out)
	}
}

// stubEngine is an engine whose decisions may contradict the simulated cluster.
type stubEngine struct {
	decide func(scheduler.Event) ([]scheduler.Decision, error)
	next   func() (time.Time, bool)
	waits  bool
}

func (s *stubEngine) Apply(e scheduler.Event, now time.Time) ([]scheduler.Decision, error) {
	return s.decide(e)
}

func (s *stubEngine) Next() (time.Time, bool) {
	if s.next == nil {
		return time.Time{}, false
	}
	return s.next()
}

func (s *stubEngine) Reasons(ids []gang.ID) []string { return make([]string, len(ids)) }
func (s *stubEngine) IsPending(gang.ID) bool         { return s.waits }

func TestRun_FailsOnInvalidDecisions(t *testing.T) {
	s := parseScenario(t, "cluster {\n node \"n\" {}\n}\n"+oneGang("")+strings.Replace(oneGang(""), "A", "other", 1))
	always := func(d ...scheduler.Decision) func(scheduler.Event) ([]scheduler.Decision, error) {
		return func(scheduler.Event) ([]scheduler.Decision, error) { return d, nil }
	}
	refuses := func(err error) func(scheduler.Event) ([]scheduler.Decision, error) {
		return func(scheduler.Event) ([]scheduler.Decision, error) { return nil, err }
	}
	now := func() (time.Time, bool) { return epoch, true }
	for wantError, e := range map[string]*stubEngine{
		"start: attempt 1 of gang B":                            {decide: always(startDecision("B", 1, 8, "n"))},
		"start: attempt 2 of gang A":                            {decide: always(startDecision("A", 2, 8, "n"))},
		"start: attempt 1 of gang A on [{m":                     {decide: always(startDecision("A", 1, 8, "m"))},
		"start: attempt 1 of gang A on []":                      {decide: always(startDecision("A", 1, 8))},
		"start: attempt 1 of gang A on [{n [0 1 2 3 4 5 6 7 8]": {decide: always(startDecision("A", 1, 9, "n"))},
		"start: attempt 1 of gang other":                        {decide: always(startDecision("A", 1, 8, "n"), startDecision("other", 1, 4, "n"))},
		"stopped attempt 1 of gang A":                           {decide: always(scheduler.Stop{ID: "A", Attempt: 1})},
		"stopped attempt 3 of gang A":                           {decide: always(scheduler.CallOff{ID: "A", Attempt: 3})},
		"converge":                                              {decide: always(), next: now, waits: true},
		"scheduler event":                                       {decide: refuses(errors.New("a node has no name")), waits: true},
		"submit gang A: it does not like":                       {decide: refuses(errors.New("it does not like it"))},
	} {
		if out, _, err := simulate(s, e, Forever); err == nil || !strings.Contains(err.Error(), wantError) {
			t.Errorf("want an error with %q, got %v\n%s", wantError, err, out)
		}
	}
}

// A write error ends the simulation.
func TestRun_EndsOnAWriteError(t *testing.T) {
	s := parseScenario(t, "cluster {\n node \"n\" {}\n}\n"+oneGang(""))
	full := errors.New("the disk is full")
	records := 0
	_, err := Run(s, scheduler.New(s.Rules), Options{Until: Forever}, func(Record) error {
		records++
		return full
	})
	if !errors.Is(err, full) || records != 1 {
		t.Errorf("got %v after %d records, want the write error after 1", err, records)
	}
}

// If several gangs are rejected at the same instant, each gets its own reason.
func TestRun_MatchesRejectionsToGangs(t *testing.T) {
	s := parseScenario(t, "cluster {\n node \"n\" {}\n}\n"+
		"gang \"wide\" {\n count = 2\n gpus = 16\n duration = \"1s\"\n}\n"+oneGang("")+"gang \"odd\" {\n gpus = 8\n gpu = \"X\"\n duration = \"1s\"\n}\n")
	var got []string
	_, err := Run(s, scheduler.New(s.Rules), Options{Until: Forever}, func(r Record) error {
		if f, ok := r.Fact.(Rejected); ok {
			got = append(got, string(r.Gang)+": "+f.Reason)
		}
		return nil
	})
	if err != nil || len(got) != 3 || !strings.HasPrefix(got[0], "wide-0: gpus: 16") || !strings.HasPrefix(got[2], "odd: ") || !strings.Contains(got[2], `unknown GPU model`) {
		t.Errorf("got error %v and the rejections %q, want a reason each for both wide gangs and for odd", err, got)
	}
}
