package wan

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

var everything = flag.Bool("everything", false, "add the long cases, such as a hundred clean runs of the verification")

var provideTorch = sync.OnceValues(func() ([]byte, error) {
	cmd := exec.Command("../../.tools/python/provide", "torch")
	cmd.Stderr = os.Stderr
	return cmd.Output()
})

// torchPython returns the path of an interpreter with PyTorch and diffusers.
func torchPython(t *testing.T) string {
	t.Helper()
	out, err := provideTorch()
	if err != nil {
		t.Fatalf("provide PyTorch: %v", err)
	}
	return strings.TrimSpace(string(out))
}

// copySources copies this directory. Reading it also makes go test's cache depend on the Python files.
func copySources(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "wan")
	if err := os.CopyFS(dir, os.DirFS(".")); err != nil {
		t.Fatal(err)
	}
	return dir
}

func runPython(t *testing.T, dir string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), torchPython(t), args...)
	cmd.Dir = dir
	if *everything {
		cmd.Env = append(os.Environ(), "GANGD_EVERYTHING=1")
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("python %v: %v\n%s", args, err, out)
	} else if *everything {
		t.Logf("%s", out)
	}
}

func TestRealDiffusers(t *testing.T) {
	t.Parallel()
	runPython(t, copySources(t), "-m", "unittest", "--buffer")
}

func TestPipInstallsGangrunAndAcceptsTheRequirements(t *testing.T) {
	t.Parallel()
	sources, target := copySources(t), t.TempDir()
	runPython(t, sources, "-m", "pip", "install", "--no-index", "--no-build-isolation", "--target", target, ".")
	runPython(t, target, "-S", "-c", "import gangrun, gangrun_parking, gangrun_stages") // -S: with the standard library alone
	runPython(t, sources, "-m", "pip", "install", "--no-index", "--no-deps", "--dry-run", "--requirement", "requirements.txt")
}
