package agent

import (
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/scheduler"
)

func TestTypicalGang_UsesConfiguredTierWithoutVideos(t *testing.T) {
	for want, tiers := range map[string][]scheduler.Tier{
		"production": {{Name: "interactive"}, {Name: "production"}, {Name: "background"}},
		"batch":      {{Name: "urgent"}, {Name: "batch"}},
	} {
		r, err := newReloader(&config.Agent{Rules: scheduler.Config{Tiers: tiers}}, nil, nil, hclog.NewNullLogger())
		if err != nil {
			t.Fatal(err)
		}
		if got := (registryPort{agent: &agent{reloader: r}}).TypicalGang("llm").Tier; got != want {
			t.Errorf("tier %q, want %q", got, want)
		}
	}
}
