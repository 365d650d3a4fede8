package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/scheduler"
)

// checkedRun simulates a scenario with a Checker.
func checkedRun(t *testing.T, s *config.Scenario, until time.Duration) ([]Life, *Summary) {
	t.Helper()
	var summary *Summary
	checker := NewChecker(s)
	lives, err := Run(s, scheduler.New(s.EngineRulesUnder(scheduler.Policy{})), Options{Until: until}, func(r Record) error {
		summary, _ = r.Fact.(*Summary)
		return checker.Check(r)
	})
	if err != nil {
		t.Fatal(err)
	}
	return lives, summary
}

func clusterOf(nodes int, attributes string) string {
	return fmt.Sprintf("cluster {\n node \"n\" {\n count = %d\n %s\n }\n}\n", nodes, attributes)
}

// gangBlock returns the HCL of a gang that runs for 10 s.
func gangBlock(name, at string, gpus int, attributes ...string) string {
	return fmt.Sprintf("gang %q {\n at = %q\n gpus = %d\n duration = \"10s\"\n %s\n}\n", name, at, gpus, strings.Join(attributes, "\n"))
}

func TestLanes_TimeToFirstStep(t *testing.T) {
	const wan = `model = "wan"`
	one := clusterOf(1, "")
	plain := modelBlock("40s", "")
	minWarm := modelBlock("40s", "min_warm = 1")
	first := gangBlock("first", "0s", 8, wan) // its lane is idle from 51 s
	event := func(at, kind string) string {
		return fmt.Sprintf("event {\n at = %q\n kind = %q\n node = \"n-0\"\n}\n", at, kind)
	}
	// want has the seconds to the first step of each gang: 41 if it is cold.
	for name, c := range map[string]struct {
		src  string
		want []float64
	}{
		"reused before the timeout": {one + plain + first + gangBlock("b", "350s", 8, wan), []float64{41, 0}},
		"closed at the timeout":     {one + plain + first + gangBlock("b", "351s", 8, wan), []float64{41, 41}},
		"reuse restarts the timer":  {one + plain + first + gangBlock("b", "300s", 8, wan) + gangBlock("c", "600s", 8, wan), []float64{41, 0, 0}},
		"longer lane_idle":          {one + plain + `start { lane_idle = "1h" }` + "\n" + first + gangBlock("b", "30m", 8, wan), []float64{41, 0}},
		"zero lane_idle":            {one + plain + `start { lane_idle = "0s" }` + "\n" + first + gangBlock("b", "51s", 8, wan), []float64{41, 41}},
		"no model":                  {one + gangBlock("a", "0s", 8), []float64{0}},
		"undeclared model":          {one + first, []float64{1}},
		"declared warm":             {clusterOf(1, `warm = ["wan"]`) + plain + gangBlock("a", "299s", 8, wan), []float64{0}},
		"declared warm times out":   {clusterOf(1, `warm = ["wan"]`) + plain + gangBlock("a", "300s", 8, wan), []float64{41}},
		"closed with its node":      {one + plain + first + event("60s", "node_down") + event("70s", "node_up") + gangBlock("b", "80s", 8, wan), []float64{41, 41}},
		"closed after a failure":    {one + plain + gangBlock("a", "0s", 8, wan, `exit { after = "1s" }`) + gangBlock("b", "60s", 8, wan), []float64{41, 41}},
		"min_warm keeps a lane":     {one + minWarm + first + gangBlock("b", "1h", 8, wan), []float64{41, 0}},
		"min_warm keeps no more": {
			clusterOf(2, "") + minWarm + gangBlock("a", "0s", 16, wan) + gangBlock("b", "1h", 16, wan), []float64{41, 41},
		},
		"min_warm opens missing lanes": {
			clusterOf(2, "") + modelBlock("40s", "min_warm = 2") + first + gangBlock("b", "1h", 16, wan), []float64{41, 0},
		},
		"min_warm keeps the most common width": {
			clusterOf(2, "") + minWarm + first + gangBlock("b", "60s", 8, wan) + gangBlock("c", "65s", 2, wan) + gangBlock("d", "1h", 8, wan),
			[]float64{41, 0, 41, 0},
		},
		"min_warm retries after a failed warm-up": {
			one + minWarm + first + event("60s", "node_down") + event("61s", "node_up") + event("80s", "node_down") + event("81s", "node_up") +
				event("110s", "node_down") + event("111s", "node_up") + gangBlock("b", "1h", 8, wan), []float64{41, 0},
		},
		"min_warm reopens an evicted lane": {
			one + minWarm + first + gangBlock("b", "10m", 8) + gangBlock("c", "1h", 8, wan), []float64{41, 0, 0},
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := parseScenario(t, c.src)
			s.UseAgentDefaults()
			lives, _ := checkedRun(t, s, Forever)
			var got []float64
			for _, l := range lives {
				got = append(got, (l.FirstStep - l.Gang.At).Seconds())
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("got %v, want %v", got, c.want)
			}
		})
	}
}

func TestLanes_ScenarioDefaults(t *testing.T) {
	s := parseScenario(t, clusterOf(1, "")+modelBlock("40s", "")+gangBlock("a", "0s", 8, `model = "wan"`)+gangBlock("b", "24h", 8, `model = "wan"`))
	if lives, _ := checkedRun(t, s, Forever); lives[0].FirstStep != 40*time.Second || lives[1].WarmStarts != 1 {
		t.Errorf("got %+v, want lanes that open immediately and never time out", lives)
	}
}

func TestChecker_WarmStartAfterLaneIdle(t *testing.T) {
	s := parseScenario(t, clusterOf(1, "")+modelBlock("40s", "")+gangBlock("a", "0s", 8, `model = "wan"`)+gangBlock("b", "1h", 8, `model = "wan"`))
	strict := *s
	strict.LaneIdle = new(time.Minute)
	if _, err := Run(s, scheduler.New(s.Rules), Options{Until: Forever}, NewChecker(&strict).Check); err == nil {
		t.Error("the checker accepted a warm start on a lane that had timed out")
	}
}

func TestChecker_WarmupWakesAParkedModel(t *testing.T) {
	models := modelBlock("40s", "min_warm = 1") + "model \"other\" {\n load = \"20s\"\n}\nparking {\n models = 1\n}\n"
	gangs := gangBlock("a", "0s", 8, `model = "wan"`) + gangBlock("b", "2m", 8, `model = "other"`) + gangBlock("c", "1h", 8, `model = "wan"`)
	s := parseScenario(t, clusterOf(1, "")+models+gangs)
	s.UseAgentDefaults()
	if lives, _ := checkedRun(t, s, Forever); lives[2].FirstStep != time.Hour {
		t.Errorf("want a warm start, got %+v", lives[2])
	}
}
