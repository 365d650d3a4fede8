package report

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim"
)

func TestGoodput_IncludesFailedGangsAndExcludesSaving(t *testing.T) {
	summary := &sim.Summary{GPUSeconds: sim.GPUSeconds{Capacity: 128, Useful: 32, Wasted: 16, Lost: 8, Loading: 4, Saving: 2}}
	if got := New(DefaultPolicy, parse(t, oneNode), nil, summary, 0).Goodput; got != 0.375 {
		t.Errorf("goodput is %g, want 48/128", got)
	}
}

// Two gangs run in turn on one node. The model loads until 40 s, the first gang runs until 70 s, and the second until 100 s.
func TestNew_AccountsForLoadingInGoodputAndFirstStep(t *testing.T) {
	s := parse(t, oneNode+"model \"m\" { load = \"40s\" }\ngang \"g\" {\n count = 2\n gpus = 8\n model = \"m\"\n duration = \"30s\"\n}\n")
	for until, want := range map[time.Duration][3]float64{
		sim.Forever:      {0.6, 0.5, 55},
		50 * time.Second: {0.2, 0, 45},
		20 * time.Second: {0, 0, 20},
	} {
		var summary *sim.Summary
		lives, err := sim.Run(s, scheduler.New(s.EngineRules()), sim.Options{Until: until}, func(r sim.Record) error {
			summary, _ = r.Fact.(*sim.Summary)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		r := New(DefaultPolicy, s, lives, summary, 0)
		if got := [3]float64{r.Goodput, r.All.WarmShare, r.All.FirstStep.Mean}; got != want {
			t.Errorf("until %s: goodput, warm share and first step are %v, want %v", until, got, want)
		}
	}
}
