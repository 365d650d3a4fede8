package command

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/exit"
)

func tracePools(flags ...string) session {
	args := append([]string{"trace", "-cluster", "testdata/trace-pools.hcl", "-column", "gpus=num_gpu"}, flags...)
	return session{args: append(args, "testdata/trace.csv"), address: "no agent"}
}

func TestTrace_ComparesFleets(t *testing.T) {
	for name, s := range map[string]session{"trace-pools": tracePools(), "trace-pools-json": tracePools("-json", "-planned-only", "-exclude", "0s-1s")} {
		code, out, errOut := runCLI(t.Context(), s)
		commandtest.CompareGolden(t, name, transcript(s, code, out, errOut))
	}
}

func TestTrace_PlotsFleets(t *testing.T) {
	for _, until := range []string{"0s", "1m", "24h"} {
		path := filepath.Join(t.TempDir(), "fleets.html")
		if code, _, errOut := runCLI(t.Context(), tracePools("-html", path, "-until", until)); code != exit.OK {
			t.Fatalf("until %s: exit %d: %s", until, code, errOut)
		}
		page, err := os.ReadFile(path)
		if err != nil || strings.Count(string(page), "<svg") < 3 || strings.Contains(string(page), "NaN") {
			t.Errorf("until %s: %v\n%s", until, err, page)
		}
	}
}

func TestTrace_RefusesOptionsThatConflictWithPools(t *testing.T) {
	for _, flags := range []string{"-compare", "-check", "-export armada", "-spot-mtbf 1h", "-exclude 2h-1h", "-planned-only -cluster testdata/trace-cluster.hcl"} {
		if code, out, errOut := runCLI(t.Context(), tracePools(strings.Fields(flags)...)); code != exit.Usage || out != "" {
			t.Errorf("%s: exit %d: %s%s", flags, code, out, errOut)
		}
	}
}
