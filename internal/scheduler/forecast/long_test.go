package forecast

import (
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler"
)

const (
	day  = 24 * time.Hour
	week = 7 * day
)

// longCluster returns a cluster with an agent's default configuration for long gangs.
func longCluster(t *testing.T, nodes int) *testCluster {
	rules := testRules()
	rules.Reclaim = scheduler.ReclaimCheckpointed
	rules.Consolidate = true
	rules.ConfirmsStarts = true
	rules.HalfLife = time.Hour
	rules.Tiers[0].ScaledGrace = true
	rules.Models = []scheduler.Model{{Name: "wan", Load: time.Minute}}
	return newTestCluster(t, rules, nodes)
}

// training returns a gang that saves every 10 minutes, in 5 s.
func (tc *testCluster) training(tenant string, gpus int, estimate time.Duration) scheduler.Gang {
	g := tc.gang("low", tenant, gpus, estimate)
	g.Spec.Checkpoint = &gang.Checkpoint{Every: 10 * time.Minute, Cost: 5 * time.Second}
	return g
}

// run starts a gang, and advances the clock by age.
func (tc *testCluster) run(g scheduler.Gang, age time.Duration) gang.ID {
	tc.apply(scheduler.Began{ID: tc.submit(g), Attempt: 1})
	tc.now = tc.now.Add(age)
	return g.ID
}

// requireWait fails unless a simulation of at most 500 decisions predicts a wait within a range.
func (tc *testCluster) requireWait(id gang.ID, from, to time.Duration) {
	tc.tb.Helper()
	decisions := 0
	r := tc.forecast(func() bool { decisions++; return decisions > 500 })
	if got := tc.wait(r, id); got < from || got > to || r.Extrapolated > 0 {
		tc.tb.Errorf("the predicted wait is %s after %d decisions, want %s to %s", got, decisions, from, to)
	}
}

func TestQueue_WithoutEstimate(t *testing.T) {
	for name, c := range map[string]struct{ maxRun, age, from, to time.Duration }{
		"max_run": {week, time.Hour, week - time.Hour, week - time.Hour},
		"age":     {0, 3 * day, 3 * day, 6 * day},
	} {
		t.Run(name, func(t *testing.T) {
			tc := longCluster(t, 1)
			first := tc.gang("low", "a", 4, 0)
			next := tc.gang("low", "b", 8, time.Minute)
			first.Spec.MaxRun = c.maxRun
			next.Spec.Model = "wan" // With a model and free GPUs, the engine also sets its timer for demand samples.
			tc.run(first, c.age)
			tc.requireWait(tc.submit(next), c.from, c.to)
			if a, b := tc.wait(tc.forecast(simulated), next.ID), tc.wait(tc.forecast(extrapolated), next.ID); a != b {
				t.Errorf("the simulated wait is %s and the extrapolated one %s, want them equal", a, b)
			}
		})
	}
}

func TestQueue_RetryWithoutEstimate(t *testing.T) {
	bothMethods(t, func(t *testing.T, method func() bool) {
		tc := longCluster(t, 1)
		g := tc.training("a", 8, 0)
		g.Spec.MaxRun = week
		g.Done = day
		g.NotBefore = tc.now.Add(time.Minute)
		tc.traffic.Retries = []scheduler.Gang{g}
		if times, _ := tc.forecast(method).Of(g.ID, 1); times.End.Sub(times.Start) != 6*day {
			t.Errorf("got %+v, want a run of 6 days", times)
		}
	})
}

func TestQueue_Reclaim(t *testing.T) {
	for name, c := range map[string]struct{ cost, age, from, to time.Duration }{
		"after the minimum run": {5 * time.Second, time.Minute, 14 * time.Minute, 20 * time.Minute},
		"slow saves":            {9 * time.Minute, time.Minute, 71 * time.Minute, 90 * time.Minute},
		"missed checkpoints":    {5 * time.Second, day, 6 * day, 6 * day},
	} {
		t.Run(name, func(t *testing.T) {
			tc := longCluster(t, 1)
			for _, age := range []time.Duration{0, c.age} {
				victim := tc.training("a", 4, week)
				victim.Spec.Checkpoint.Cost = c.cost
				tc.run(victim, age)
			}
			tc.requireWait(tc.submit(tc.gang("low", "b", 1, time.Hour)), c.from, c.to)
		})
	}
}

func TestQueue_StretchedGrace(t *testing.T) {
	tc := longCluster(t, 1)
	g := tc.training("a", 8, week)
	g.Spec.Checkpoint.Every = day
	tc.apply(scheduler.Saved{ID: tc.run(g, time.Hour), Attempt: 1, Done: time.Minute, Cost: 2 * time.Minute})
	urgent := tc.gang("high", "b", 8, time.Hour)
	urgent.NotBefore = tc.now.Add(time.Minute)
	tc.requireWait(tc.submit(urgent), 3*time.Minute, 3*time.Minute)
}

func TestQueue_RestartDoesNotExtendAGuess(t *testing.T) {
	tc := longCluster(t, 1)
	old := tc.run(tc.training("a", 8, 0), day)
	tc.apply(scheduler.Saved{ID: old, Attempt: 1, Done: day})
	last := tc.submit(tc.training("a", 8, 0))
	undisturbed := tc.wait(tc.forecast(simulated), last)
	urgent := tc.gang("high", "b", 8, time.Hour)
	urgent.NotBefore = tc.now.Add(undisturbed - time.Hour)
	tc.submit(urgent)
	tc.requireWait(last, undisturbed+time.Hour, undisturbed+time.Hour+time.Minute)
}

func TestPlan_Move(t *testing.T) {
	tc := longCluster(t, 2)
	tc.run(tc.training("a", 1, week), 0)
	filler := tc.run(tc.gang("low", "a", 7, time.Minute), 0)
	tc.run(tc.training("a", 1, week), time.Minute)
	tc.apply(scheduler.Release{Seat: scheduler.Seat{ID: filler, Attempt: 1}})
	wide := Candidate{Gang: tc.gang("low", "a", 8, time.Hour), Result: new(client.PlannedGang)}
	if _, err := Plan(tc.state(), Submission{Candidates: []Candidate{wide}}, simulated); err != nil {
		t.Fatal(err)
	}
	if r := wide.Result; r.Starts == 0 || r.Starts > gang.Millis(tc.now.Add(20*time.Minute)) || len(r.Victims) != 1 || !r.Victims[0].Moves || r.Victims[0].ShrinksTo != 0 {
		t.Errorf("got %+v, want a start after one move", r)
	}
}

func TestResult_ProvisionalUsesTheBlocker(t *testing.T) {
	reason := ganginfo.WaitReason{StartsInMillis: week.Milliseconds(), Blocker: ganginfo.Blocker{ForMillis: 60_000}}
	if got := new(Result).Provisional("low", 1, reason); got != time.Minute {
		t.Errorf("got %s, want the end of the blocker's protection", got)
	}
}
