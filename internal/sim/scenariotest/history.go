package scenariotest

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim"
)

// Span is a time interval. It ends at sim.Forever if it outlasts the simulation.
type Span struct{ From, To time.Duration }

// Overlap returns the time that two spans have in common.
func (s Span) Overlap(o Span) time.Duration { return max(0, min(s.To, o.To)-max(s.From, o.From)) }

// Life is a gang's history.
type Life struct {
	config.ScenarioGang
	Span     // Span runs from the gang's submission to its end.
	Waits    []Span
	Attempts []*Attempt
}

// Last returns the gang's last attempt. The gang must have started.
func (g *Life) Last() *Attempt { return g.Attempts[len(g.Attempts)-1] }

// Attempt is one run of a gang.
type Attempt struct {
	Span
	sim.Started
	sim.Stopped
	Gang *Life
	// Ordered is when the attempt was ordered to stop. Preemptor is the gang that it was stopped for, if any.
	Ordered   time.Duration
	Preemptor *Life
}

// History holds the gangs and attempts that a simulation's records show, and has methods that check them.
type History struct {
	Scenario *config.Scenario
	Gangs    map[gang.ID]*Life
	Attempts []*Attempt // Attempts is in order of start time.
	Summary  *sim.Summary

	t *testing.T
}

// Parse parses the scenario. It also writes the scenario file to the test's artifact directory, so that you can pass
// it to gangd sim after go test -artifacts.
func (s *Scenario) Parse(t *testing.T) *config.Scenario {
	t.Helper()
	text := []byte(s.String())
	parsed, err := config.ParseScenario("scenario.hcl", text)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(t.ArtifactDir(), "scenario.hcl"), text, 0o644); err != nil {
		t.Fatal(err)
	}
	return parsed
}

// Run simulates the scenario up to the time until, and fails the test if an invariant is violated.
func (s *Scenario) Run(t *testing.T, until time.Duration) *History {
	t.Helper()
	parsed := s.Parse(t)
	h := &History{t: t, Scenario: parsed, Gangs: make(map[gang.ID]*Life)}
	for _, g := range parsed.Gangs {
		queued := Span{g.At, sim.Forever}
		h.Gangs[g.ID] = &Life{ScenarioGang: g, Span: queued, Waits: []Span{queued}}
	}
	parsed.Rules.Policy = s.Policy
	checker := sim.NewChecker(parsed)
	_, err := sim.Run(parsed, scheduler.New(parsed.EngineRules()), sim.Options{Until: until, Brief: true}, func(r sim.Record) error {
		h.addRecord(r)
		return checker.Check(r)
	})
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func (h *History) addRecord(r sim.Record) {
	g := h.Gangs[r.Gang]
	switch f := r.Fact.(type) {
	case sim.Rejected:
		h.t.Fatalf("%s was rejected: %s", g.ID, f.Reason)
	case sim.Started:
		a := &Attempt{Span: Span{r.At, sim.Forever}, Started: f, Gang: g}
		g.Waits[len(g.Attempts)].To = r.At
		g.Attempts = append(g.Attempts, a)
		h.Attempts = append(h.Attempts, a)
	case sim.Preempting:
		g.Last().Ordered = r.At
		g.Last().Preemptor = h.Gangs[f.For]
	case sim.Moving:
		g.Last().Ordered = r.At
		g.Last().Preemptor = h.Gangs[f.For]
	case sim.CalledOff:
		g.Last().Preemptor = nil
	case sim.Stopped:
		g.Last().To = r.At
		g.Last().Stopped = f
		g.Waits = append(g.Waits, Span{r.At, sim.Forever})
	case sim.Finished:
		g.To = r.At
		g.Waits = g.Waits[:len(g.Attempts)]
	case *sim.Summary:
		h.Summary = f
	}
}

// Held returns a tenant's GPU-seconds.
func (h *History) Held(tenant string) float64 { return float64(h.Summary.PerTenant[tenant].GPUSeconds) }

// HeldAt returns the number of GPUs that a tenant held at a time.
func (h *History) HeldAt(tenant string, at time.Duration) (gpus int) {
	for _, a := range h.Attempts {
		if a.Gang.Spec.Tenant == tenant && a.From <= at && at < a.To {
			gpus += a.GPUs
		}
	}
	return gpus
}

// Share returns the part of the cluster's GPU time that a tenant held.
func (h *History) Share(tenant string) float64 {
	return h.Held(tenant) / float64(h.Summary.GPUSeconds.Capacity)
}
