package command

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/registry"
	"github.com/gangd/gangd/internal/gang"
)

// haltedModel is a model whose rollout has halted. Its videos and its other gangs have been counted separately.
func haltedModel() (catalog.Model, []registry.ResultCounter) {
	current, candidate := strings.Repeat("a", 64), strings.Repeat("b", 64)
	m := catalog.Model{Schema: gang.SchemaVersion, Name: "wan", Current: current, Versions: []catalog.Version{{Digest: current}, {Digest: candidate}}}
	m.Rollout = catalog.Rollout{Digest: candidate, Phase: catalog.Halted, Reason: "5 of its videos failed where the current version's succeeded"}
	videos := map[string]catalog.Results{
		current:   {Succeeded: 30, Blocked: 1, Failed: map[string]int64{"infrastructure": 1}, Videos: catalog.Timing{Work: 1000, GPUMillis: 40_000}},
		candidate: {Succeeded: 2, Failed: map[string]int64{"invalid_output": 5}, RenderedAgain: 5, Videos: catalog.Timing{Work: 100, GPUMillis: 5000}},
	}
	gangs := map[string]catalog.Results{
		current:   {Succeeded: 7, Failed: map[string]int64{catalog.CauseInfrastructure: 1}, Runs: catalog.Timing{Work: 7, GPUMillis: 8_400_000}},
		candidate: {Failed: map[string]int64{catalog.CauseProgramFailed: 3}},
	}
	return m, []registry.ResultCounter{
		func(context.Context, string, int64) (map[string]catalog.Results, error) { return videos, nil },
		func(context.Context, string, int64) (map[string]catalog.Results, error) { return gangs, nil },
	}
}

// resultsRegistry serves one model, and adds up its results as the real registry does.
type resultsRegistry struct {
	*registry.Registry
	model catalog.Model
}

func (r resultsRegistry) List(context.Context) ([]catalog.Model, error) {
	return []catalog.Model{r.model}, nil
}

func (r resultsRegistry) Status(context.Context, string) (catalog.Status, error) {
	return catalog.Status{Model: r.model, Usage: make([]catalog.Usage, len(r.model.Versions))}, nil
}

func TestModelCommands_ShowAHaltedRolloutWithItsResults(t *testing.T) {
	t.Parallel()
	model, counters := haltedModel()
	models := resultsRegistry{Registry: registry.New(registry.Config{Counters: counters}), model: model}
	server, err := api.New(api.Options{Scheduler: &fakeScheduler{}, Models: models, Registry: prometheus.NewRegistry(), Log: hclog.NewNullLogger()})
	noError(t, err)
	listener := httptest.NewServer(server.Handler())
	defer listener.Close()

	status := session{address: listener.URL, args: []string{"model", "status", "wan"}}
	code, out, errOut := runCLI(t.Context(), status)
	commandtest.CompareGolden(t, "model_halted", transcript(status, code, out, errOut))

	_, out, _ = runCLI(t.Context(), session{address: listener.URL, args: []string{"model", "list"}})
	for _, want := range []string{"bbbbbbbbbbbb  halted", model.Rollout.Reason, "gangd model rollback wan"} {
		if !strings.Contains(out, want) {
			t.Errorf("the list lacks %q:\n%s", want, out)
		}
	}
}
