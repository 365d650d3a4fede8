package wan

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

var provideTorch = sync.OnceValues(func() ([]byte, error) {
	cmd := exec.Command("../../.tools/python/provide", "torch")
	cmd.Stderr = os.Stderr
	return cmd.Output()
})

// torchPython returns the path of an interpreter with the releases' versions of PyTorch and diffusers.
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

// follow runs a release's instructions in an empty directory, which it returns.
func follow(t *testing.T, instructions string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "bash", "-euc", instructions)
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), "WAN="+copySources(t), "python="+torchPython(t), "PYTHONPATH=", "HF_HUB_OFFLINE=1", "OMP_NUM_THREADS=1")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", instructions, err, out)
	}
	return cmd.Dir
}

func TestReleasedInstructions_Library(t *testing.T) {
	const modules = `; "$python" -Sc 'import gangrun_loader, gangrun_outputs, gangrun_parking, gangrun_stages, gangrun_weights'`
	for name, install := range map[string]string{
		"gangrun.py alone": `cp "$WAN/gangrun.py" .`,
		"gangrun*.py":      `cp "$WAN"/gangrun*.py .` + modules,
		"in a package":     `mkdir lib; cp "$WAN/gangrun.py" lib; sed -i 's/^import gangrun/from lib &/' loop.py`,
		"pip":              `"$python" -m pip install --no-index --no-build-isolation --target . "$WAN"` + modules,
	} {
		t.Run(name, func(t *testing.T) {
			// -S leaves only the standard library. The exit code is 0 only if the resume is exact.
			follow(t, `cp "$WAN/testdata/loop.py" .; `+install+`; "$python" -S loop.py --params '{"prompt": ""}' --verify-resume`)
		})
	}
}

func TestReleasedInstructions_Runner(t *testing.T) {
	t.Parallel()
	dir := follow(t, `cp "$WAN"/*.py .
		"$python" tiny_model.py --kind ltx model
		WAN_MODEL=model WAN_DEVICE=cpu "$python" render.py --verify-resume --params '{"width": 64, "height": 64, "frames": 9, "steps": 2}'`)
	if video, err := os.ReadFile(filepath.Join(dir, "resumed/video.mp4")); !bytes.Contains(video, []byte("ftyp")) {
		t.Errorf("no MP4 file: %v", err)
	}
}
