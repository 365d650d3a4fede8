package config

import (
	"slices"
	"strings"
	"testing"
)

func TestTopology_LevelsAndDefault(t *testing.T) {
	for body, want := range map[string][]string{ // the default require level, followed by all levels
		``:                                  {"datacenter", "datacenter", "spine", "leaf"},
		`require = "none"`:                  {"none", "datacenter", "spine", "leaf"},
		`require = "spine"`:                 {"spine", "datacenter", "spine", "leaf"},
		`levels = ["region", "datacenter"]`: {"datacenter", "region", "datacenter"},
	} {
		a, err := loadPool(t, "}\ntopology {\n"+body)
		if err != nil {
			t.Fatal(err)
		}
		if got := append([]string{a.Rules.Require}, a.Rules.Levels...); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", body, got, want)
		}
	}
	if _, err := loadPool(t, "}\ntopology {\nrequire = \"rack\""); err == nil || !strings.Contains(err.Error(), `Unknown level "rack"`) {
		t.Errorf("got %v, want an error about the unknown level", err)
	}
}

func TestScenario_DefaultRequire(t *testing.T) {
	for body, want := range map[string]string{``: "", `require = "leaf"`: "leaf", `levels = ["datacenter", "leaf"]`: "datacenter"} {
		if got := readScenario(t, "cluster {\n"+body+"\nnode \"n\" {}\n}").Rules.Require; got != want {
			t.Errorf("%s: got %q, want %q", body, got, want)
		}
	}
}
