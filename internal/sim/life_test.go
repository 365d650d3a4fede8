package sim

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// A gang's wait includes the time in the queue after a preemption, not only before its first start.
func TestLife_WaitIncludesRequeues(t *testing.T) {
	s := parseScenario(t, "cluster {\n node \"n\" {}\n}\n"+
		"gang \"low\" {\n gpus = 8\n duration = \"60s\"\n tier = \"background\"\n}\n"+
		"gang \"high\" {\n at = \"1s\"\n gpus = 8\n duration = \"100s\"\n tier = \"interactive\"\n}\n"+
		"gang \"wide\" {\n gpus = 16\n duration = \"1s\"\n}\n"+
		"gang \"last\" {\n at = \"120s\"\n gpus = 8\n duration = \"1s\"\n tier = \"background\"\n}\n"+
		"gang \"never\" {\n at = \"1h\"\n gpus = 8\n duration = \"1s\"\n}\n")
	lives, err := Run(s, scheduler.New(s.Rules), Options{Until: 130 * time.Second}, func(Record) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, l := range lives {
		got = append(got, fmt.Sprintf("%s: arrived %t, rejected %t, %q, %d attempts from %s to %s, waited %s, lost %g",
			l.Gang.ID, l.Arrived, l.Rejected, l.Outcome, l.Attempts, l.Began, l.Ended, l.Waited, l.Lost))
	}
	want := []string{
		`low: arrived true, rejected false, "", 2 attempts from 0s to 2m10s, waited 1m40s, lost 8`,
		`high: arrived true, rejected false, "succeeded", 1 attempts from 1s to 1m41s, waited 0s, lost 0`,
		`wide: arrived true, rejected true, "", 0 attempts from 0s to 0s, waited 0s, lost 0`,
		`last: arrived true, rejected false, "", 0 attempts from 0s to 2m10s, waited 10s, lost 0`,
		`never: arrived false, rejected false, "", 0 attempts from 0s to 0s, waited 0s, lost 0`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

// fakeEstimator always estimates an hour, and records its calls.
type fakeEstimator struct{ calls []string }

func (e *fakeEstimator) Estimate(scenarioGang *config.ScenarioGang) (time.Duration, bool) {
	e.calls = append(e.calls, "estimate "+string(scenarioGang.ID))
	return time.Hour, false
}

func (e *fakeEstimator) Finished(scenarioGang *config.ScenarioGang) {
	e.calls = append(e.calls, "finished "+string(scenarioGang.ID))
}

// estimateSpy is an engine that records the estimate of each submitted gang.
type estimateSpy struct {
	Engine
	byGang map[gang.ID]time.Duration
}

func (e *estimateSpy) Apply(event scheduler.Event, now time.Time) ([]scheduler.Decision, error) {
	if all, ok := event.(scheduler.Together); ok {
		for _, one := range all {
			if s, ok := one.(scheduler.Submit); ok {
				e.byGang[s.Gang.ID] = s.Gang.Spec.Estimate
			}
		}
	}
	return e.Engine.Apply(event, now)
}

// The engine receives the estimator's estimates, and the estimator learns of a gang only after it has succeeded.
func TestEstimator_SuppliesEstimatesAndLearnsOfSuccesses(t *testing.T) {
	s := parseScenario(t, "cluster {\n node \"n\" {}\n}\n"+
		"gang \"a\" {\n count = 2\n every = \"15s\"\n gpus = 8\n duration = \"10s\"\n}\n"+
		"gang \"fails\" {\n at = \"12s\"\n gpus = 4\n duration = \"20s\"\n exit {\n after = \"1s\"\n }\n}\n")
	var estimator fakeEstimator
	e := &estimateSpy{scheduler.New(s.Rules), make(map[gang.ID]time.Duration)}
	if _, err := Run(s, e, Options{Until: Forever, Estimator: &estimator}, func(Record) error { return nil }); err != nil {
		t.Fatal(err)
	}
	if want := []string{"estimate a-0", "finished a-0", "estimate fails", "estimate a-1", "finished a-1"}; !slices.Equal(estimator.calls, want) {
		t.Errorf("the estimator's calls are %q, want %q", estimator.calls, want)
	}
	if want := map[gang.ID]time.Duration{"a-0": time.Hour, "a-1": time.Hour, "fails": time.Hour}; !reflect.DeepEqual(e.byGang, want) {
		t.Errorf("the engine received the estimates %v, want %v", e.byGang, want)
	}
	if s.Gangs[0].Spec.Estimate != 10*time.Second {
		t.Errorf("the scenario's own estimate was changed to %s, want 10s", s.Gangs[0].Spec.Estimate)
	}
}
