package task

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

func TestSelfCheck_ReportsEachChangeOnce(t *testing.T) {
	changed := make(chan struct{}, 8)
	check := &selfCheck{log: hclog.NewNullLogger(), changed: changed}
	dir := filepath.Join(t.TempDir(), "state")
	if err := os.WriteFile(dir, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	check.run(dir)
	check.run(dir)
	if !strings.Contains(check.currentProblem(), dir) || len(changed) != 1 {
		t.Fatalf("problem %q after %d changes", check.currentProblem(), len(changed))
	}
	if err := os.Remove(dir); err != nil {
		t.Fatal(err)
	}
	check.run(dir)
	if left, _ := os.ReadDir(dir); check.currentProblem() != "" || len(changed) != 2 || len(left) > 0 {
		t.Errorf("problem %q after %d changes; files left: %v", check.currentProblem(), len(changed), left)
	}
}
