package sim

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim/soak"
)

// countingEngine wraps the engine, and counts the events that it receives.
type countingEngine struct {
	*scheduler.Engine
	events int
}

// Apply counts the events and passes them on.
func (c *countingEngine) Apply(event scheduler.Event, now time.Time) ([]scheduler.Decision, error) {
	if all, together := event.(scheduler.Together); together {
		c.events += len(all)
	} else {
		c.events++
	}
	return c.Engine.Apply(event, now)
}

// randomStopEngine wraps the engine, and adds random stops, resizes and cancellations of stops to its decisions.
type randomStopEngine struct {
	countingEngine
	t          *rapid.T
	at         time.Time
	ordersLeft int
	running    []scheduler.Start
	pinned     map[gang.ID]bool
	ordered    map[scheduler.Seat]bool
}

// Apply adds random orders to the engine's decisions.
func (engine *randomStopEngine) Apply(event scheduler.Event, now time.Time) ([]scheduler.Decision, error) {
	engine.dropEnded(event)
	out, err := engine.countingEngine.Apply(event, now)
	out = slices.DeleteFunc(out, func(d scheduler.Decision) bool { _, stops := d.(scheduler.Stop); return stops })
	for _, d := range out {
		if s, ok := d.(scheduler.Start); ok {
			engine.running = append(engine.running, s)
		}
	}
	if engine.ordersLeft == 0 || now.Before(engine.at) || len(engine.running) == 0 {
		return out, err
	}
	engine.ordersLeft--
	engine.at = now.Add(time.Duration(rapid.IntRange(0, 20_000).Draw(engine.t, "pause")) * time.Millisecond)
	victim := rapid.SampledFrom(engine.running).Draw(engine.t, "victim")
	seat := scheduler.Seat{ID: victim.ID, Attempt: victim.Attempt}
	if engine.ordered[seat] && rapid.Bool().Draw(engine.t, "call off") {
		delete(engine.ordered, seat)
		return append(out, scheduler.CallOff{ID: victim.ID, Attempt: victim.Attempt}), err
	}
	causes := []scheduler.Cause{scheduler.Drained, scheduler.Spot, scheduler.Resized}
	if !engine.pinned[victim.ID] {
		causes = append(causes, scheduler.Preempted)
	}
	stop := scheduler.Stop{
		ID: victim.ID, Attempt: victim.Attempt, Cause: rapid.SampledFrom(causes).Draw(engine.t, "cause"),
		Mode: rapid.SampledFrom([]scheduler.Mode{scheduler.Graceful, scheduler.Hard}).Draw(engine.t, "mode"), For: "another", To: victim.GPUs + 1,
	}
	if rapid.Bool().Draw(engine.t, "hurry") {
		stop.By = now.Add(time.Duration(rapid.IntRange(0, 5).Draw(engine.t, "grace")) * time.Second)
	}
	engine.ordered[seat] = true
	return append(out, stop), err
}

// dropEnded removes the attempts that an event releases.
func (engine *randomStopEngine) dropEnded(event scheduler.Event) {
	switch e := event.(type) {
	case scheduler.Together:
		for _, one := range e {
			engine.dropEnded(one)
		}
	case scheduler.Release:
		engine.running = slices.DeleteFunc(engine.running, func(s scheduler.Start) bool { return s.ID == e.Seat.ID && s.Attempt == e.Seat.Attempt })
	}
}

// Next also returns the time at which the next random order may be added.
func (engine *randomStopEngine) Next() (time.Time, bool) {
	at, wants := engine.Engine.Next()
	if engine.ordersLeft > 0 && len(engine.running) > 0 && (!wants || engine.at.Before(at)) {
		return engine.at, true
	}
	return at, wants
}

// In random simulations, every gang finishes, all invariants hold, and a second run has the same output.
func TestRandomScenarios_FinishAndKeepInvariants(t *testing.T) {
	soak.Check(t, 50_000, func(t *rapid.T) int {
		src := drawScenario(t)
		s, err := config.ParseScenario("drawn.hcl", []byte(src))
		if err != nil {
			t.Fatalf("%v\n%s", err, src)
		}
		e := &countingEngine{Engine: scheduler.New(s.Rules)}
		out, checker, err := simulate(s, e, Forever)
		if left := checker.Unfinished(); err != nil || len(left) > 0 {
			t.Fatalf("%v; unfinished: %v\n%s\n%s", err, left, src, out)
		}
		if again, _, _ := simulate(s, scheduler.New(s.Rules), Forever); again != out {
			t.Fatalf("two runs have different output:\n%s\nand\n%s", out, again)
		}
		return e.events
	})
}

// Every gang also finishes, and all invariants hold, with stops of every kind at random times.
func TestRandomScenarios_FinishDespiteRandomStops(t *testing.T) {
	soak.Check(t, 50_000, func(t *rapid.T) int {
		src := drawScenario(t)
		s, err := config.ParseScenario("drawn.hcl", []byte(src))
		if err != nil {
			t.Fatalf("%v\n%s", err, src)
		}
		rules := s.Rules
		rules.Policy.NoPreemption = true // so that no gang waits for victims that the engine itself would stop
		engine := &randomStopEngine{countingEngine: countingEngine{Engine: scheduler.New(rules)}, t: t, at: epoch, ordersLeft: 30, pinned: make(map[gang.ID]bool), ordered: make(map[scheduler.Seat]bool)}
		for _, g := range s.Gangs {
			engine.pinned[g.ID] = g.Spec.Pinned
		}
		out, checker, err := simulate(s, engine, Forever)
		if left := checker.Unfinished(); err != nil || len(left) > 0 {
			t.Fatalf("%v; unfinished: %v\n%s\n%s", err, left, src, out)
		}
		return engine.events
	})
}
