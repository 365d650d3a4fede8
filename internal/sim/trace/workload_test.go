package trace

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
)

const twoNodes = "cluster {\n node \"n\" {\n count = 2\n spot = true\n }\n}\n"

func parseScenario(t *testing.T, src string) *config.Scenario {
	t.Helper()
	s, err := config.ParseScenario("cluster.hcl", []byte(src))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func parseTierRules(t *testing.T, texts ...string) []TierRule {
	t.Helper()
	var out []TierRule
	for _, text := range texts {
		r, err := ParseTierRule(text)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, r)
	}
	return out
}

func TestWorkload_AssignsTiers(t *testing.T) {
	base := parseScenario(t, twoNodes)
	w := Workload{File: "t.csv", Tiers: parseTierRules(t, "interactive:max-gpus=1,max-estimate=10m", "background:tenant=lab,min-gpus=2"), Jobs: []Job{
		{Line: 2, GPUs: 1, Duration: 10 * time.Minute},
		{Line: 3, GPUs: 1, Duration: 10*time.Minute + time.Millisecond},
		{Line: 4, GPUs: 1, Duration: time.Hour, Estimate: time.Minute}, // the rule uses the estimate, even if it is wrong
		{Line: 5, GPUs: 2, Duration: time.Minute},
		{Line: 6, GPUs: 2, Duration: time.Minute, Tenant: "lab"},
		{Line: 7, GPUs: 1, Duration: time.Hour, Tenant: "lab"},
		{Line: 8, GPUs: 1, Duration: time.Minute, Tier: "background"},
	}}
	s, _, err := w.Scenario(base)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, g := range s.Gangs {
		got = append(got, fmt.Sprintf("%s %s %s %s", g.ID, g.Spec.Tenant, g.Spec.Tier, g.Spec.Estimate))
	}
	want := []string{
		"job-2 default interactive 10m0s", "job-3 default production 10m0.001s", "job-4 default interactive 1m0s", "job-5 default production 1m0s",
		"job-6 lab background 1m0s", "job-7 lab production 1h0m0s", "job-8 default background 1m0s",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestWorkload_RejectsUnknownTiers(t *testing.T) {
	base := parseScenario(t, twoNodes)
	var traceErr *Error
	w := Workload{File: "t.csv", Jobs: []Job{{Line: 7, GPUs: 1, Duration: 1, Tier: "gold"}}}
	if _, _, err := w.Scenario(base); !errors.As(err, &traceErr) || err.Error() != `t.csv:7: unknown tier "gold": the cluster file has interactive, production, background` {
		t.Errorf("Scenario returned %v, want an *Error about the unknown tier on line 7", err)
	}
	w = Workload{Tiers: parseTierRules(t, "gold")}
	if _, _, err := w.Scenario(base); err == nil || errors.As(err, &traceErr) {
		t.Errorf("Scenario with a rule for an unknown tier returned %v, want an error without a trace position", err)
	}
}

func TestParseTierRule_RejectsInvalidRules(t *testing.T) {
	for _, text := range []string{"", ":max-gpus=1", "a b", "a:", "a:max-gpus", "a:max-gpus=0", "a:max-gpus=x", "a:max-estimate=5", "a:max-estimate=-5s", "a:tenant=", "a:gpus=1"} {
		if r, err := ParseTierRule(text); err == nil {
			t.Errorf("ParseTierRule(%q) = %+v, want an error", text, r)
		}
	}
}

// A job is divided evenly among as few nodes as possible.
func TestWorkload_SplitsJobsAcrossNodes(t *testing.T) {
	for _, c := range []struct{ gpus, largest, all, perNode int }{
		{1, 8, 1, 1}, {8, 8, 8, 8}, {9, 8, 10, 5}, {12, 8, 12, 6}, {16, 8, 16, 8}, {17, 8, 18, 6}, {31, 8, 32, 8}, {100, 8, 104, 8}, {16, 4, 16, 4}, {3, 0, 3, 3},
	} {
		if all, perNode := splitAcrossNodes(c.gpus, c.largest); all != c.all || perNode != c.perNode {
			t.Errorf("splitAcrossNodes(%d, %d) = %d, %d; want %d, %d", c.gpus, c.largest, all, perNode, c.all, c.perNode)
		}
	}
	w := Workload{Jobs: []Job{
		{Line: 2, GPUs: 9, Duration: time.Minute},
		{Line: 3, GPUs: 16, Duration: time.Minute, Elastic: []gang.Size{{GPUs: 9, Run: time.Hour}, {GPUs: 16, Run: time.Minute}}},
	}}
	s, widened, err := w.Scenario(parseScenario(t, twoNodes))
	if err != nil || widened != 1 || s.Gangs[0].Spec.GPUs != 10 || s.Gangs[1].Spec.GPUs != 16 || s.Gangs[1].Spec.GPUsPerNode != 0 {
		t.Errorf("Scenario widened %d jobs (error %v), want only the 9-GPU job widened to 10", widened, err)
	}
}

// A trace takes the cluster and the node events from a scenario file.
func TestWorkload_KeepsTheClusterAndItsEvents(t *testing.T) {
	base := parseScenario(t, twoNodes+"gang \"g\" {\n gpus = 1\n duration = \"1s\"\n}\n"+
		"event {\n at = \"1s\"\n kind = \"cancel\"\n gang = \"g\"\n}\nevent {\n at = \"2s\"\n kind = \"drain\"\n node = \"n-0\"\n}\n")
	w := Workload{Jobs: []Job{{Line: 2, GPUs: 1, Duration: 1}}}
	s, _, err := w.Scenario(base)
	if err != nil || len(s.Gangs) != 1 || s.Gangs[0].ID != "job-2" || len(s.Events) != 1 || s.Events[0].Kind != config.Drain {
		t.Errorf("got gangs %+v, events %+v and error %v; want only job-2 and the drain event", s.Gangs, s.Events, err)
	}
	if len(base.Gangs) != 1 || len(base.Events) != 2 {
		t.Error("Scenario modified the base scenario")
	}
}

// generatedFailures returns the failure events of a day on two spot nodes.
func generatedFailures(t *testing.T, src string, f Failures) []config.ScenarioEvent {
	s := parseScenario(t, src+"gang \"g\" {\n at = \"24h\"\n gpus = 1\n duration = \"1s\"\n}\n")
	f.AddTo(s)
	return s.Events
}

func TestRandomFailures_DependOnlyOnTheSeed(t *testing.T) {
	f := Failures{Seed: 1, GPUMean: 3 * time.Hour, NodeMean: 6 * time.Hour, Repair: time.Hour}
	text := func(seed uint64, src string, keep func(config.ScenarioEvent) bool) string {
		f.Seed = seed
		var b strings.Builder
		for _, e := range generatedFailures(t, src, f) {
			if keep(e) {
				fmt.Fprintf(&b, "%s %s %s %d\n", e.At, e.Kind, e.Node, e.GPU)
			}
		}
		return b.String()
	}
	all := func(config.ScenarioEvent) bool { return true }
	one := text(1, twoNodes, all)
	if again := text(1, twoNodes, all); again != one || one == "" {
		t.Errorf("the same seed gave %s and then %s, want identical, non-empty failures", one, again)
	}
	if text(2, twoNodes, all) == one {
		t.Error("another seed gives the same failures")
	}
	first := func(e config.ScenarioEvent) bool { return e.Node == "n-0" && e.At < 24*time.Hour }
	if three := strings.Replace(twoNodes, "count = 2", "count = 3", 1); text(1, twoNodes, first) != text(1, three, first) {
		t.Error("adding a node changed the failures of node n-0")
	}
}

// A node or GPU is repaired before it fails again, and fails at about the configured rate.
func TestRandomFailures_OccurAtTheConfiguredRate(t *testing.T) {
	f := Failures{Seed: 1, GPUMean: 2 * time.Hour, NodeMean: 3 * time.Hour, SpotMean: 6 * time.Hour, Notice: 10 * time.Minute,
		SlowMean: 4 * time.Hour, SlowFactor: 3, Repair: 30 * time.Minute}
	s := parseScenario(t, strings.Replace(twoNodes, "count = 2", "count = 40", 1)+"gang \"g\" {\n at = \"2400h\"\n gpus = 1\n duration = \"1s\"\n}\n")
	f.AddTo(s)
	const hours = 2400
	count := make(map[config.EventKind]float64)
	repairedAt := make(map[string]time.Duration) // when each node or GPU is healthy again
	for _, e := range s.Events {
		component := fmt.Sprint(e.Node, " ", e.GPU, " ", e.Kind == config.Slow)
		switch e.Kind {
		case config.GPUBad, config.NodeDown, config.SpotNotice:
			if e.Kind != config.GPUBad {
				component = e.Node
			}
			count[e.Kind]++
			if e.At <= repairedAt[component] {
				t.Fatalf("%s fails again at %s, before its repair at %s", component, e.At, repairedAt[component])
			}
		case config.GPUOK:
			repairedAt[component] = e.At
		case config.NodeUp:
			repairedAt[e.Node] = e.At
		case config.Slow:
			if e.Factor != 1 {
				count[e.Kind]++
			}
		}
	}
	for kind, want := range map[config.EventKind]float64{
		config.GPUBad:   320 * hours / 2.5,
		config.NodeDown: 40 * hours / (2 + 0.5 + 0.1/18*10) * 2 / 3, // one in three outages is a spot reclaim
		config.Slow:     40 * hours / 4.5,
	} {
		if got := count[kind]; got < 0.95*want || got > 1.05*want {
			t.Errorf("%s happened %g times, want about %g", kind, got, want)
		}
	}
	if spot, down := count[config.SpotNotice], count[config.NodeDown]; spot < 0.45*down || spot > 0.55*down {
		t.Errorf("got %g spot notices and %g node failures, want about twice as many failures", spot, down)
	}
}

func TestRandomFailures_AreDisabledByAZeroMean(t *testing.T) {
	if got := generatedFailures(t, twoNodes, Failures{Seed: 7, Repair: time.Hour, SlowFactor: 2}); len(got) > 0 {
		t.Errorf("got events %+v, want none", got)
	}
	onDemand := strings.Replace(twoNodes, "spot = true", "", 1)
	if got := generatedFailures(t, onDemand, Failures{Seed: 7, SpotMean: time.Minute}); len(got) > 0 {
		t.Errorf("on-demand nodes got spot notices: %+v", got)
	}
}

func TestWorkload_KeepsTheClustersWeights(t *testing.T) {
	base := parseScenario(t, twoNodes+"weights {\n model \"wan\" { size = \"50GiB\" }\n}\n")
	if s, _, err := new(Workload).Scenario(base); err != nil || s.Weights != base.Weights {
		t.Errorf("got %+v (error %v), want the base scenario's weights", s, err)
	}
}
