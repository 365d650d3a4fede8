package config

import (
	"strings"
	"testing"
)

// testdata/agent/removed.hcl has every removed setting of an agent.
func TestRemovedSettings_InEveryFormatThatHadThem(t *testing.T) {
	const tier = "tier \"production\" {\n  restart_unfenced = false\n}\n"
	const blob = `blob { url = "mem://" }`
	_, scenario := ParseScenario("user.hcl", []byte(tier+oneNodeCluster))
	_, directory := LoadAgent(writeFiles(t, map[string]string{"base.hcl": blob, "user.hcl": tier}))
	_, dev := LoadDevAgent(devFiles(t, tier)...)
	for name, err := range map[string]error{"scenario": scenario, "directory": directory, "gangd dev": dev} {
		if !isParseError(err) {
			t.Fatalf("%s: got %v, want a ParseError", name, err)
		}
		for _, part := range []string{"user.hcl:2: Removed setting", `lost_writer_wait = "1h"`} {
			if !strings.Contains(err.Error(), part) {
				t.Errorf("%s: %q is not in:\n%v", name, part, err)
			}
		}
	}
}

func TestRemovedSettings_LeaveGangFilesAlone(t *testing.T) {
	_, err := ParseGangs("a.gang.hcl", []byte("images {}"))
	if err == nil || !strings.Contains(err.Error(), "Unsupported block type") {
		t.Errorf("got %v, want the error for an unknown block", err)
	}
}
