package e2e

import (
	"cmp"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

var pytorchPort = flag.Int("pytorch.port", 6600, "first of the 200 ports of TestPyTorch's cluster")

// pytorchParts are the subtests of TestPyTorch. Each file appends its own in an init function.
// They run one at a time in the order of their names, and must leave no gang running.
var pytorchParts []part

// TestPyTorch runs real PyTorch programs on the CPU, on two nodes of eight simulated GPUs, with
// authentication, warm lanes and default timeouts. Only the minimum run time before a preemption
// is shortened.
func TestPyTorch(t *testing.T) {
	computeSlots.run(t)
	torchPython(t)
	videos, err := filepath.Abs("../jobspecs/wan/tiny.videos.hcl")
	must(t, err)
	c := start(t, options{base: *pytorchPort, clients: 2, vars: map[string]string{
		"auth": "true", "lane_idle": "5m", "protected": "1s", "videos": videos,
	}})
	slices.SortFunc(pytorchParts, func(a, b part) int { return cmp.Compare(a.name, b.name) })
	c.tell(t, pytorchParts...)
}

var provideTorch = sync.OnceValues(func() ([]byte, error) {
	cmd := exec.Command("../.tools/python/provide", "torch")
	cmd.Stderr = os.Stderr
	return cmd.Output()
})

// torchPython returns the path of an interpreter with PyTorch and diffusers, installing them on
// first use. torchrun and accelerate are in the same directory.
func torchPython(t testing.TB) string {
	t.Helper()
	out, err := provideTorch()
	if err != nil {
		t.Fatalf("provide PyTorch: %v", err)
	}
	return strings.TrimSpace(string(out))
}
