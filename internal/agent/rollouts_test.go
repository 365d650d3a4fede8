package agent

import (
	"context"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/video"
)

// oneRollout is a registry in which wan@bbbbbbbbbbbb is the candidate to replace wan@aaaaaaaaaaaa.
type oneRollout struct {
	halt    string
	results catalog.Comparison
}

func (r oneRollout) List(context.Context) ([]catalog.Model, error) {
	current, candidate := strings.Repeat("a", 64), strings.Repeat("b", 64)
	m := catalog.Model{Name: "wan", Current: current, Versions: []catalog.Version{{Digest: current}, {Digest: candidate}}}
	m.Rollout = catalog.Rollout{Digest: candidate, Phase: catalog.Serving}
	if r.halt != "" {
		m.Rollout.Phase = catalog.Halted
		m.Rollout.Reason = r.halt
	}
	return []catalog.Model{m}, nil
}

func (r oneRollout) Compare(context.Context, catalog.Model) (*catalog.Comparison, error) {
	return &r.results, nil
}

func failedOf(failed, total int64, cause string) catalog.Results {
	return catalog.Results{Succeeded: total - failed, Failed: map[string]int64{cause: failed}}
}

func TestCheckRollouts_ReportsOnlyACandidateThatIsFarWorse(t *testing.T) {
	const crash = catalog.CauseProgramFailed
	for name, c := range map[string]struct {
		current, candidate catalog.Results
		want               string
	}{
		"no requests":          {},
		"every gang fails":     {failedOf(0, 4, crash), failedOf(4, 4, crash), "wan@bbbbbbbbbbbb has failed 4 of 4 requests, and the current version 0 of 4"},
		"a tenth fails":        {failedOf(9, 900, video.CodeGeneration), failedOf(10, 100, video.CodeGeneration), "10 of 100"},
		"many are blocked":     {catalog.Results{Succeeded: 90}, catalog.Results{Succeeded: 5, Blocked: 5}, "5 of 10"},
		"at 100%":              {catalog.Results{}, failedOf(4, 5, crash), "4 of 5"},
		"a few fail at 100%":   {catalog.Results{}, failedOf(4, 100, crash), ""},
		"two failures":         {failedOf(0, 90, crash), failedOf(2, 2, crash), ""},
		"both always fail":     {failedOf(50, 50, crash), failedOf(50, 50, crash), ""},
		"chance":               {failedOf(14, 70, crash), failedOf(3, 7, crash), ""},
		"slightly worse":       {failedOf(1000, 10000, crash), failedOf(1300, 10000, crash), ""},
		"invalid requests":     {failedOf(0, 50, crash), failedOf(40, 50, catalog.CauseInvalidRequest), ""},
		"a faulty node":        {failedOf(0, 50, crash), failedOf(40, 50, catalog.CauseInfrastructure), ""},
		"the current is worse": {failedOf(50, 50, crash), failedOf(5, 50, crash), ""},
	} {
		findings, _ := checkRollouts(t.Context(), oneRollout{results: catalog.Comparison{Current: c.current, Candidate: c.candidate}})
		reported := len(findings) == 1 && strings.Contains(findings[0].Problem, c.want)
		if reported != (c.want != "") {
			t.Errorf("%s: the findings are %+v, want %q", name, findings, c.want)
		}
	}
}

func TestCheckRollouts_ReportsAHalt(t *testing.T) {
	findings, _ := checkRollouts(t.Context(), oneRollout{halt: "a shard is missing"})
	if len(findings) != 1 || !strings.Contains(findings[0].Problem, "a shard is missing") || !strings.Contains(findings[0].Advice, "gangd model rollback wan") {
		t.Errorf("the findings are %+v, want one with the reason and the next command", findings)
	}
}

// scrapeRollouts returns the value of each series, keyed by its name and its label values in the order of their names.
func scrapeRollouts(t *testing.T, source rolloutSource, leading bool) map[string]float64 {
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(rolloutMetrics{models: source, leading: func() bool { return leading }})
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	values := make(map[string]float64)
	for _, family := range families {
		for _, metric := range family.GetMetric() {
			key := family.GetName()
			for _, label := range metric.GetLabel() {
				key += " " + label.GetValue()
			}
			values[key] = metric.GetCounter().GetValue() + metric.GetGauge().GetValue()
		}
	}
	return values
}

func TestRolloutMetrics_ComeFromTheLeaderOnly(t *testing.T) {
	source := oneRollout{halt: "black videos", results: catalog.Comparison{
		Current:   catalog.Results{Succeeded: 20, Videos: catalog.Timing{Work: 400, GPUMillis: 1500}},
		Candidate: catalog.Results{Failed: map[string]int64{video.CodeInvalidOutput: 3, video.CodeGeneration: 2}, Blocked: 1, RenderedAgain: 6},
	}}
	got := scrapeRollouts(t, source, true)
	for series, want := range map[string]float64{
		"gangd_rollout_halted wan bbbbbbbbbbbb":                                   1,
		"gangd_rollout_requests_total wan succeeded current aaaaaaaaaaaa":         20,
		"gangd_rollout_requests_total wan failed candidate bbbbbbbbbbbb":          5,
		"gangd_rollout_requests_total wan blocked candidate bbbbbbbbbbbb":         1,
		"gangd_rollout_failures_total invalid_output wan candidate bbbbbbbbbbbb":  3,
		"gangd_rollout_rendered_again_total wan candidate bbbbbbbbbbbb":           6,
		"gangd_rollout_work_total wan current megapixel_step aaaaaaaaaaaa":        400,
		"gangd_rollout_gpu_seconds_total wan current megapixel_step aaaaaaaaaaaa": 1.5,
	} {
		if got[series] != want {
			t.Errorf("%s is %v, want %v", series, got[series], want)
		}
	}
	if got := scrapeRollouts(t, source, false); len(got) > 0 {
		t.Errorf("a follower reports %v", got)
	}
}
