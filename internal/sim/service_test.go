package sim

import (
	"testing"
	"time"
)

func TestDeadline_SpecOfEachArrival(t *testing.T) {
	s := parseScenario(t, clusterOf(1, "")+gangBlock("g", "5s", 8, "count = 3", `every = "1s"`, `deadline = "10m"`))
	for i, g := range s.Gangs {
		if want := int64(605_000 + 1000*i); g.Spec.DeadlineMillis != want || g.Deadline != 10*time.Minute {
			t.Errorf("gang %s: deadline %s, at %d ms; want 10m, at %d ms", g.ID, g.Deadline, g.Spec.DeadlineMillis, want)
		}
	}
}

func TestDeadline_Misses(t *testing.T) {
	const (
		cancel = "event {\n at = \"2s\"\n kind = \"cancel\"\n gang = \"g\"\n}\n"
		down   = "event {\n at = \"2s\"\n kind = \"node_down\"\n node = \"n-0\"\n}\n"
	)
	for name, c := range map[string]struct {
		src     string
		until   time.Duration
		outcome Outcome
		missed  bool
	}{
		"just in time":          {gangBlock("g", "1s", 8, `deadline = "10s"`), Forever, Succeeded, false},
		"late":                  {gangBlock("g", "1s", 8, `deadline = "9s"`), Forever, Succeeded, true},
		"failed":                {gangBlock("g", "1s", 8, `deadline = "1h"`, `exit { after = "1s" }`), Forever, Failed, true},
		"cancelled in time":     {gangBlock("g", "1s", 8, `deadline = "1h"`) + cancel, Forever, Cancelled, false},
		"unfinished, not due":   {gangBlock("g", "1s", 8, `deadline = "9s"`), 5 * time.Second, "", false},
		"unfinished and due":    {gangBlock("g", "1s", 8, `deadline = "3s"`), 5 * time.Second, "", true},
		"can never be finished": {gangBlock("g", "1s", 8, `deadline = "1000h"`) + down, Forever, "", true},
	} {
		t.Run(name, func(t *testing.T) {
			lives, summary := checkedRun(t, parseScenario(t, clusterOf(1, "")+c.src), c.until)
			if l, d := lives[0], summary.Deadlines; l.Outcome != c.outcome || l.MissedDeadline != c.missed || d.Gangs != 1 || (d.Missed == 1) != c.missed {
				t.Errorf("outcome %q, missed %t, summary %+v; want %q and %t", l.Outcome, l.MissedDeadline, d, c.outcome, c.missed)
			}
		})
	}
}

func TestSummary_TargetMetIncludesLoading(t *testing.T) {
	src := clusterOf(1, "") + modelBlock("40s", "") + `tier "production" { target_wait = "5s" }` + "\n" +
		gangBlock("cold", "0s", 8, `model = "wan"`) + gangBlock("warm", "1m", 8, `model = "wan"`)
	if _, summary := checkedRun(t, parseScenario(t, src), Forever); *summary.PerTier["production"].TargetMet != 0.5 {
		t.Errorf("TargetMet = %g, want 0.5", *summary.PerTier["production"].TargetMet)
	}
}

func TestLife_Work(t *testing.T) {
	for name, c := range map[string]struct {
		attributes string
		until      time.Duration
		work       float64
	}{
		"fixed size":                           {"", Forever, 80},
		"a smaller size is more efficient":     {`elastic = { "4" = "15s", "8" = "10s" }`, Forever, 60},
		"the preferred size is most efficient": {`elastic = { "4" = "30s", "8" = "10s" }`, Forever, 80},
		"progress at the end":                  {"", 4 * time.Second, 32},
		"a failed gang has none":               {`exit { after = "5s" }`, Forever, 0},
	} {
		t.Run(name, func(t *testing.T) {
			if lives, _ := checkedRun(t, parseScenario(t, clusterOf(1, "")+gangBlock("g", "0s", 8, c.attributes)), c.until); !near(lives[0].Work, c.work) {
				t.Errorf("work is %g GPU-seconds, want %g", lives[0].Work, c.work)
			}
		})
	}
}
