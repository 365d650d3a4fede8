package sim

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/scheduler"
)

func TestParking_TimeToFirstStep(t *testing.T) {
	base := clusterOf(1, "") + "parking { models = 1 }\n"
	for _, name := range []string{"a", "b", "c"} {
		base += "model \"" + name + "\" {\n load = \"40s\"\n wake = \"3s\"\n}\n"
	}
	const a, b, c = `model = "a"`, `model = "b"`, `model = "c"`
	both := gangBlock("first", "0s", 8, a) + gangBlock("second", "60s", 8, b)
	long := func(duration string) string { // its model has loaded after 41 s
		return "gang \"long\" {\n gpus = 8\n model = \"a\"\n duration = \"" + duration + "\"\n}\n"
	}
	for name, c := range map[string]struct {
		gangs string
		// firstStep is the time from the last gang's arrival to its first step.
		firstStep time.Duration
		wakes     int
	}{
		"a switch opens no lane":        {both, 40 * time.Second, 0},
		"a parked model wakes":          {both + gangBlock("last", "120s", 8, a), 3 * time.Second, 1},
		"a closed lane loses its RAM":   {both + gangBlock("last", "1h", 8, a), 41 * time.Second, 0},
		"another template":              {both + gangBlock("last", "120s", 8, a, `template = "other"`), 41 * time.Second, 0},
		"slots are limited":             {both + gangBlock("third", "120s", 8, c) + gangBlock("last", "180s", 8, a), 40 * time.Second, 0},
		"loaded in the background":      {long("100s") + gangBlock("last", "50s", 8, b), (91 + 3) * time.Second, 1},
		"the rest of a background load": {long("30s") + gangBlock("last", "50s", 8, b), (40 + 3) * time.Second, 0},
	} {
		s, err := config.ParseScenario("parking.hcl", []byte(base+c.gangs))
		if err != nil {
			t.Fatal(err)
		}
		s.UseAgentDefaults()
		lives, _ := checkedRun(t, s, Forever)
		if last := lives[len(lives)-1]; last.FirstStep-last.Gang.At != c.firstStep || last.Wakes != c.wakes {
			t.Errorf("%s: first step after %s with %d wakes, want %s and %d", name, last.FirstStep-last.Gang.At, last.Wakes, c.firstStep, c.wakes)
		}
	}
}

func TestParking_ByDefaultOnlyOnWholeNodes(t *testing.T) {
	for name, c := range map[string]struct {
		nodeGPUs int
		block    string
		wakes    int
	}{
		"a whole node":                     {4, "", 1},
		"a part of a node":                 {7, "", 0},
		"a part of a node, with the block": {7, "parking { models = 1 }\n", 1},
		"disabled":                         {4, "parking { models = 0 }\n", 0},
	} {
		src := fmt.Sprintf("cluster {\n node \"n\" { gpus = %d }\n}\n", c.nodeGPUs) + c.block
		src += "model \"a\" { load = \"40s\" }\nmodel \"b\" { load = \"40s\" }\n"
		src += gangBlock("first", "0s", 4, `model = "a"`) + gangBlock("second", "60s", 4, `model = "b"`) + gangBlock("last", "120s", 4, `model = "a"`)
		s, err := config.ParseScenario("parking.hcl", []byte(src))
		if err != nil {
			t.Fatal(err)
		}
		useDefaultParking(s)
		lives, _ := checkedRun(t, s, Forever)
		if got := lives[2].Wakes; got != c.wakes {
			t.Errorf("%s: %d wakes, want %d", name, got, c.wakes)
		}
	}
}

// withParking lets each lane park three models, which wake in 3 s.
func withParking(s *config.Scenario) *config.Scenario {
	s.ParkedModels = 3
	s.UseAgentDefaults()
	for i := range s.Rules.Models {
		s.Rules.Models[i].Wake = 3 * time.Second
	}
	for _, g := range s.Gangs {
		g.Spec.Template = s.TemplateFor("")
	}
	return s
}

// shadowedEngine repeats each decision in a second engine, and compares the results. That engine has no cache, and is
// regularly restored from a snapshot.
type shadowedEngine struct {
	*scheduler.Engine
	t         *testing.T
	shadow    *scheduler.Engine
	decisions int
}

func (e *shadowedEngine) Apply(event scheduler.Event, now time.Time) ([]scheduler.Decision, error) {
	e.decisions++
	if e.decisions%50 == 1 {
		var err error
		e.shadow, err = scheduler.Restore(e.Rules(), e.Snapshot())
		if err != nil || e.Cluster().Check() != nil {
			e.t.Fatalf("at %s, Restore returned %v and the cluster's Check returned %v", now, err, e.Cluster().Check())
		}
		e.shadow.DisableCache()
	}
	got, err := e.Engine.Apply(event, now)
	if want, _ := e.shadow.Apply(event, now); !reflect.DeepEqual(got, want) {
		e.t.Fatalf("at %s the engine decided %+v, but the uncached engine decided %+v", now, got, want)
	}
	return got, err
}

func TestParking_SameDecisionsWithoutCacheAndAfterRestore(t *testing.T) {
	s := withParking(peakHour(t, 16))
	runPeakHour(t, s, &shadowedEngine{Engine: scheduler.New(s.EngineRules()), t: t})
}
