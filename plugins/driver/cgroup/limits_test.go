package cgroup

import (
	"os"
	"path/filepath"
	"testing"
)

// Joining an unusable cpuset would fail, and so would the lane.
func TestLimitCores_UnusableCpusetIsNotJoined(t *testing.T) {
	for name, files := range map[string]map[string]string{
		"missing":      {},
		"no cores":     {"cpuset.cpus": "\n", "cpuset.mems": "0", "tasks": ""},
		"not writable": {"cpuset.cpus": "0", "cpuset.mems": "0"},
	} {
		task := t.TempDir()
		for file, content := range files {
			if err := os.WriteFile(filepath.Join(task, file), []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		var g Group
		if err := g.applyLimits(Hierarchies{v1: map[string]string{"cpuset": task}}, "lane", Limits{Task: task}); err == nil || g != (Group{}) {
			t.Errorf("%s: got group %+v, %v; want an empty group and an error", name, g, err)
		}
	}
}
