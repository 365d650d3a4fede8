package e2e

import (
	"cmp"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var pytorchPort = flag.Int("pytorch.port", 6600, "first of the 200 ports of TestPyTorch's cluster")

// pytorchSubtests are the subtests of TestPyTorch. Each file appends its own in an init function. They run one at a
// time in the order of their names, and must leave no gang running.
var pytorchSubtests []subtest

// TestPyTorch runs real PyTorch programs on the CPU, on two nodes of eight simulated GPUs, with
// authentication, warm lanes and default timeouts. Only the minimum run time before a preemption
// is shortened.
func TestPyTorch(t *testing.T) {
	waitInQueue(t)
	torchPython(t)
	videos, err := filepath.Abs("../jobspecs/diffusers/tiny.videos.hcl")
	must(t, err)
	c := startCluster(t, clusterOptions{basePort: *pytorchPort, clients: 2, vars: map[string]string{
		"auth": "true", "lane_idle": "5m", "protected": "1s", "videos": videos,
	}})
	slices.SortFunc(pytorchSubtests, func(a, b subtest) int { return cmp.Compare(a.name, b.name) })
	c.runSubtests(t, pytorchSubtests...)
}

// torchPython returns the path of an interpreter with PyTorch, Lightning and diffusers.
// torchrun and accelerate are in the same directory.
func torchPython(t testing.TB) string { return providePython(t, "torch") }

// providePython returns the interpreter of an environment of .tools/python, installing it on first use.
func providePython(t testing.TB, name string) string {
	t.Helper()
	cmd := exec.Command("../.tools/python/provide", name)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("provide the Python environment %s: %v", name, err)
	}
	return strings.TrimSpace(string(out))
}

// gangrunSources returns the PYTHONPATH of the checkout's gangrun.
func (c *testCluster) gangrunSources() string { return filepath.Join(c.root, "jobspecs/gangrun/src") }

// gangrunPython returns the path of an interpreter with the current versions of gangrun's requirements.
func gangrunPython(t testing.TB) string { return providePython(t, "gangrun") }
