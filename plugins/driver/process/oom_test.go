package process

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// The spawner runs with an oom_score_adj of 500. Nomad's real value of -1000 would need CAP_SYS_RESOURCE.
func TestStart_ResetsOOMScoreAdj(t *testing.T) {
	t.Cleanup(setOOMScoreAdj(500))
	resp, _, spawner := spawn(t, request{Commands: []Command{{Path: "/bin/sleep", Argv: []string{"sleep", "600"}}}})
	if len(resp.OOM) != 1 || resp.OOM[0] != "0" {
		t.Errorf("child has oom_score_adj %v, want 0 (errors: %v)", resp.OOM, resp.Errors)
	}
	own, err := os.ReadFile(fmt.Sprintf("/proc/%d/oom_score_adj", spawner.Process.Pid))
	if strings.TrimSpace(string(own)) != "500" {
		t.Errorf("spawner has oom_score_adj %q (%v), want 500", own, err)
	}
}
