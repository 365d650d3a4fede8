package process

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// The spawner runs at 500 in place of Nomad's -1000, which would need CAP_SYS_RESOURCE.
func TestChildrenDoNotInheritOOMScoreAdj(t *testing.T) {
	t.Cleanup(setOOMScoreAdj(500))
	a, _, spawner := spawn(t, request{Commands: []Command{{Path: "/bin/sleep", Argv: []string{"sleep", "600"}}}})
	if len(a.OOM) != 1 || a.OOM[0] != "0" {
		t.Errorf("child has oom_score_adj %v, want 0 (errors: %v)", a.OOM, a.Errors)
	}
	own, err := os.ReadFile(fmt.Sprintf("/proc/%d/oom_score_adj", spawner.Process.Pid))
	if strings.TrimSpace(string(own)) != "500" {
		t.Errorf("spawner has oom_score_adj %q (%v), want 500", own, err)
	}
}
