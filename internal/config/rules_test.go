package config

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

const oneNodeCluster = "cluster {\n node \"n\" {}\n}\n"

// rulesByFormat reads the same blocks as an agent configuration and as a scenario.
func rulesByFormat(t *testing.T, blocks string) map[string]scheduler.Config {
	t.Helper()
	return map[string]scheduler.Config{
		"agent":    agentWithBlocks(t, blocks).Rules,
		"scenario": readScenario(t, oneNodeCluster+blocks).Rules,
	}
}

func TestTier_Protected(t *testing.T) {
	for name, c := range map[string]struct {
		blocks, tier string
		protected    time.Duration
		scaled       bool
	}{
		"no block":            {"", "production", 0, true},
		"omitted":             {`tier "production" { grace = "1s" }`, "production", 0, true},
		"omitted in new tier": {`tier "night" { priority = 1 }`, "night", 0, true},
		"set in another tier": {`tier "background" { protected = "1m" }`, "production", 0, true},
		"explicit":            {`tier "production" { protected = "1m" }`, "production", time.Minute, false},
		"explicit zero":       {`tier "production" { protected = "0s" }`, "production", 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			for format, rules := range rulesByFormat(t, c.blocks) {
				got := rules.Tiers[slices.IndexFunc(rules.Tiers, func(tier scheduler.Tier) bool { return tier.Name == c.tier })]
				if got.Protected != c.protected || got.ScaledProtection != c.scaled {
					t.Errorf("%s: got %+v, want protected %s, scaled %t", format, got, c.protected, c.scaled)
				}
			}
		})
	}
}

func TestFairness_FloodLimit(t *testing.T) {
	for blocks, want := range map[string]time.Duration{
		``:                                 5 * time.Minute,
		`fairness { half_life = "1m" }`:    5 * time.Minute,
		`fairness { flood_limit = "90s" }`: 90 * time.Second,
		`fairness { flood_limit = "0s" }`:  0,
	} {
		for format, rules := range rulesByFormat(t, blocks) {
			if rules.FloodLimit != want {
				t.Errorf("%s with %q: got %s, want %s", format, blocks, rules.FloodLimit, want)
			}
		}
	}
}

func TestFairness_RejectsInvalidFloodLimit(t *testing.T) {
	for _, value := range []string{`"-1s"`, `"soon"`, `5`} {
		_, err := ParseScenario("s.hcl", []byte(oneNodeCluster+"fairness { flood_limit = "+value+" }"))
		if err == nil || !strings.Contains(err.Error(), "Invalid flood_limit") {
			t.Errorf("%s: got %v, want an error about flood_limit", value, err)
		}
	}
}

// An explicit zero differs from the default.
func TestPlanReload_AppliesTierAndFairnessSettings(t *testing.T) {
	for setting, block := range map[string]string{
		"tier":                 `tier "production" { protected = "0s" }`,
		"fairness.flood_limit": `fairness { flood_limit = "0s" }`,
		"fairness.reclaim":     `fairness { reclaim = "none" }`,
		"fairness.consolidate": `fairness { consolidate = false }`,
		"fairness.min_run":     `fairness { min_run = "1h" }`,
	} {
		got, err := PlanReload(agentWithBlocks(t), agentWithBlocks(t, block))
		if err != nil || !slices.Equal(got.Applied, []string{setting}) {
			t.Errorf("%s: applied %v, error %v", block, got.Applied, err)
		}
	}
}

func TestFairness_ReclaimAndConsolidate(t *testing.T) {
	for setting, want := range map[string]scheduler.Config{
		``:                         {Reclaim: scheduler.ReclaimCheckpointable, Consolidate: true},
		`reclaim = "none"`:         {Reclaim: scheduler.ReclaimNone, Consolidate: true},
		`reclaim = "checkpointed"`: {Reclaim: scheduler.ReclaimCheckpointed, Consolidate: true},
		`consolidate = false`:      {Reclaim: scheduler.ReclaimCheckpointable},
		`min_run = "2h"`:           {Reclaim: scheduler.ReclaimCheckpointable, Consolidate: true, MinRun: 2 * time.Hour},
	} {
		for format, got := range rulesByFormat(t, "fairness { "+setting+" }") {
			if got.Reclaim != want.Reclaim || got.Consolidate != want.Consolidate || got.MinRun != want.MinRun {
				t.Errorf("%s with %q: got %q, %t, %s", format, setting, got.Reclaim, got.Consolidate, got.MinRun)
			}
		}
	}
	for _, setting := range []string{`reclaim = ""`, `reclaim = false`, `consolidate = "no"`, `min_run = "0s"`} {
		if _, err := ParseScenario("s.hcl", []byte(oneNodeCluster+"fairness { "+setting+" }")); err == nil {
			t.Errorf("%s was accepted", setting)
		}
	}
}

func TestTier_LostWriterWait(t *testing.T) {
	for attributes, want := range map[string]time.Duration{
		``:                               0,
		`lost_writer_wait = "30m"`:       30 * time.Minute,
		`lost_writer_wait = "unlimited"`: gang.UnlimitedWait,
	} {
		for format, rules := range rulesByFormat(t, "tier \"production\" {\n"+attributes+"\n}") {
			i := slices.IndexFunc(rules.Tiers, func(tier scheduler.Tier) bool { return tier.Name == "production" })
			if got := rules.Tiers[i].LostWriterWait; got != want {
				t.Errorf("%s with %q: the wait is %s, want %s", format, attributes, got, want)
			}
		}
	}
}
