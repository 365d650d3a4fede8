package longrun

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim"
)

const day = 24 * time.Hour

// scenario builds a scenario file. A semicolon stands for a line break.
type scenario struct {
	strings.Builder
	policy scheduler.Policy
}

func (s *scenario) block(header, format string, args ...any) {
	fmt.Fprintf(s, "%s {\n%s\n}\n", header, strings.ReplaceAll(fmt.Sprintf(format, args...), ";", "\n"))
}

func (s *scenario) gang(name, tenant string, gpus int, at, duration time.Duration, more ...string) {
	s.block("gang "+name, "tenant = %q; gpus = %d; at = %q; duration = %q; %s", tenant, gpus, at, duration, strings.Join(more, ";"))
}

const (
	interactive = `tier = "interactive"`
	background  = `tier = "background"`
	noEstimate  = `estimate = "none"`
	onH100      = `gpu = "H100-80GB"`
	onA100      = `gpu = "A100-80GB"`
)

func series(count int, every time.Duration) string {
	return fmt.Sprintf("count = %d; every = %q", count, every)
}

func checkpoint(every, cost, restore time.Duration) string {
	return fmt.Sprintf("checkpoint {; every = %q; cost = %q; restore = %q; }", every, cost, restore)
}

// span is a period, which ends at sim.Forever if it outlasts the simulation.
type span struct{ from, to time.Duration }

func (s span) overlap(o span) time.Duration { return max(0, min(s.to, o.to)-max(s.from, o.from)) }

type life struct {
	config.ScenarioGang
	span     // from submission to its end
	waits    []span
	attempts []*attempt
}

type attempt struct {
	span
	sim.Started
	sim.Stopped
	gang *life
	// ordered is when it was told to stop, and preemptor for which gang, if any.
	ordered   time.Duration
	preemptor *life
}

// history is what the records of a simulation show.
type history struct {
	t        *testing.T
	scenario *config.Scenario
	gangs    map[gang.ID]*life
	attempts []*attempt // by start
	summary  *sim.Summary
}

func (s *scenario) run(t *testing.T, until time.Duration) *history {
	t.Helper()
	parsed, err := config.ParseScenario("scenario.hcl", []byte(s.String()))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(t.ArtifactDir(), "scenario.hcl"), []byte(s.String()), 0o644); err != nil { // kept by -artifacts
		t.Fatal(err)
	}
	h := &history{t: t, scenario: parsed, gangs: make(map[gang.ID]*life)}
	for _, g := range parsed.Gangs {
		queued := span{g.At, sim.Forever}
		h.gangs[g.ID] = &life{ScenarioGang: g, span: queued, waits: []span{queued}}
	}
	parsed.Rules.Policy = s.policy
	checker := sim.NewChecker(parsed)
	_, err = sim.Run(parsed, scheduler.New(parsed.EngineRules()), sim.Options{Until: until, Brief: true}, func(r sim.Record) error {
		h.take(r)
		return checker.Take(r)
	})
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func (g *life) last() *attempt { return g.attempts[len(g.attempts)-1] }

func (h *history) take(r sim.Record) {
	switch g := h.gangs[r.Gang]; f := r.Fact.(type) {
	case sim.Rejected:
		h.t.Fatalf("%s was rejected: %s", g.ID, f.Reason)
	case sim.Started:
		a := &attempt{span: span{r.At, sim.Forever}, Started: f, gang: g}
		g.waits[len(g.attempts)].to = r.At
		g.attempts, h.attempts = append(g.attempts, a), append(h.attempts, a)
	case sim.Preempting:
		g.last().ordered, g.last().preemptor = r.At, h.gangs[f.For]
	case sim.Moving:
		g.last().ordered, g.last().preemptor = r.At, h.gangs[f.For]
	case sim.CalledOff:
		g.last().preemptor = nil
	case sim.Stopped:
		g.last().to, g.last().Stopped = r.At, f
		g.waits = append(g.waits, span{r.At, sim.Forever})
	case sim.Finished:
		g.to, g.waits = r.At, g.waits[:len(g.attempts)]
	case *sim.Summary:
		h.summary = f
	}
}

func (h *history) startsWithin(id gang.ID, limit time.Duration) {
	h.t.Helper()
	h.within(id, "start", h.gangs[id].waits[0], limit)
}

func (h *history) finishesWithin(id gang.ID, limit time.Duration) {
	h.t.Helper()
	h.within(id, "finish", h.gangs[id].span, limit)
}

func (h *history) within(id gang.ID, verb string, s span, limit time.Duration) {
	h.t.Helper()
	if s.to == sim.Forever {
		h.t.Errorf("%s did not %s, want at most %s after %s", id, verb, limit, s.from)
	} else if s.to-s.from > limit {
		h.t.Errorf("%s took %s to %s, want at most %s after %s", id, s.to-s.from, verb, limit, s.from)
	}
}

// stops checks how many of a tenant's attempts ended with a cause.
func (h *history) stops(tenant string, cause scheduler.Cause, want int) {
	h.t.Helper()
	got := 0
	for _, a := range h.attempts {
		if a.gang.Spec.Tenant == tenant && a.Cause == cause {
			got++
		}
	}
	if got != want {
		h.t.Errorf("gangs of %s were %s %d times, want %d", tenant, cause, got, want)
	}
}

func (h *history) losesNothing() {
	h.t.Helper()
	if lost := h.summary.GPUSeconds.Lost; lost > 0 {
		h.t.Errorf("%.0f GPU-seconds were lost", lost)
	}
}

// held returns a tenant's GPU-seconds.
func (h *history) held(tenant string) float64 { return float64(h.summary.PerTenant[tenant].GPUSeconds) }
