package e2e

import (
	"os/exec"
	"path/filepath"
	"strings"
)

// testWarnsOfSeparateCopies runs members that never connect. TestLaunchers covers members that do.
func (e engineer) testWarnsOfSeparateCopies() {
	requireWarningLast := func(output string) {
		e.t.Helper()
		lines := strings.Split(strings.TrimSpace(output), "\n")
		requireSubstrings(e.t, lines[len(lines)-1], "model.pt", "-processes gpu")
	}
	results := e.t.TempDir()
	_, stderr := e.requireRun(0, "-gpus", "2", "-nodes", "2", "-o", results+"/run", "--", "sh", "-c", "echo $NODE_RANK >model.pt")
	requireWarningLast(stderr)
	id := string(acceptedID(e.t, stderr))
	for _, args := range [][]string{{"download", id, results + "/download"}, {"status", id}} {
		cmd := exec.CommandContext(e.t.Context(), filepath.Join(e.bin, "gangd"), args...)
		cmd.Env = e.env
		output, err := cmd.CombinedOutput()
		must(e.t, err)
		requireWarningLast(string(output))
	}

	_, stderr = e.requireRun(0, "-gpus", "2", "-nodes", "2", "--", "sh", "-c", "echo same >config.json; echo $NODE_RANK >shard-$NODE_RANK")
	if strings.Contains(stderr, "Warning") {
		e.t.Errorf("members that wrote shards got a warning:\n%s", stderr)
	}
}
