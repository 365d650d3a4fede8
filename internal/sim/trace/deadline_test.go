package trace

import (
	"strings"
	"testing"
	"time"
)

func TestRead_Deadline(t *testing.T) {
	for cell, want := range map[string]time.Duration{
		"90": 90 * time.Second, "10m": 10 * time.Minute, "": 0, "0": 0, "2024-03-01 09:00:00": 0, "1709283600": 0,
	} {
		got, err := Read("t.csv", strings.NewReader("submit_s,gpus,duration_s,deadline\n0,8,60,"+cell+"\n"), Options{})
		if err != nil || got.Jobs[0].Deadline != want {
			t.Errorf("%q: got %+v, %v; want %s", cell, got.Jobs, err, want)
		}
	}
	for _, cell := range []string{"-5", "soon"} {
		if _, err := Read("t.csv", strings.NewReader("submit_s,gpus,duration_s,deadline\n0,8,60,"+cell+"\n"), Options{}); err == nil {
			t.Errorf("%q was accepted", cell)
		}
	}
}

func TestWorkload_DeadlineOnSimulationClock(t *testing.T) {
	parsed, err := Read("t.csv", strings.NewReader("submit_s,gpus,duration_s,deadline\n100,8,60,\n130,8,60,90\n"), Options{})
	if err != nil {
		t.Fatal(err)
	}
	s, _, err := (&Workload{Jobs: parsed.Jobs}).Scenario(parseScenario(t, twoNodes))
	if err != nil {
		t.Fatal(err)
	}
	if none, due := s.Gangs[0].Spec.DeadlineMillis, s.Gangs[1].Spec.DeadlineMillis; none != 0 || due != 120_000 {
		t.Errorf("deadlines at %d and %d ms, want none and 120000", none, due)
	}
}
