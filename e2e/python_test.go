package e2e

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const (
	// pythonSources is the directory that contains the package gangd.
	pythonSources = "../gangd/python"
	// pythonScripts has a training script, and the programs that submit it.
	pythonScripts = "testdata/python"
	// nodesPython is an interpreter that the users of all tenants can run.
	nodesPython = "/usr/bin/python3"
)

var sweepSize = flag.Int("python.runs", 1000, "the number of runs in the sweep of BenchmarkPython")

// pythonUser runs the scripts of pythonScripts in a copy of that directory.
type pythonUser struct {
	t               testing.TB
	python, project string
	env             []string
}

func newPythonUser(t testing.TB, c *testCluster, python string, env ...string) pythonUser {
	u := pythonUser{t, python, filepath.Join(t.TempDir(), "project"), slices.Concat(c.env, []string{"HOME=" + t.TempDir()}, env)}
	must(t, os.CopyFS(u.project, os.DirFS(pythonScripts)))
	return u
}

// newSourceUser returns a user who imports the package from the checkout, and has gangd on PATH.
func newSourceUser(t testing.TB, c *testCluster) pythonUser {
	sources, err := filepath.Abs(pythonSources)
	must(t, err)
	return newPythonUser(t, c, nodesPython, "PYTHONPATH="+sources, "PATH="+c.bin+":"+os.Getenv("PATH"))
}

// run runs a script, which must succeed, and returns its standard output.
func (u pythonUser) run(args ...string) []byte {
	u.t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(u.t.Context(), u.python, append([]string{"-B"}, args...)...)
	cmd.Dir = u.project
	cmd.Env = u.env
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	u.t.Logf("%s printed:\n%s%s", args[0], out, &stderr)
	must(u.t, err)
	return out
}

// sweep runs a sweep, and checks that it has downloaded the best run.
func (u pythonUser) sweep() {
	u.run("sweep.py", nodesPython)
	for name, want := range map[string]string{"loss.txt": "0.0", "checkpoint/model.pt": "weights for 0.0003"} {
		got, err := os.ReadFile(filepath.Join(u.project, "results", name))
		if err != nil || string(got) != want {
			u.t.Errorf("results/%s has %q (%v), want %q", name, got, err, want)
		}
	}
}

func (e engineer) testPythonSweep() { newSourceUser(e.t, e.testCluster).sweep() }

func startPythonCluster(t testing.TB) *testCluster {
	c := startCluster(t, clusterOptions{basePort: 22400, clients: 2, vars: map[string]string{"lane_idle": "5m"}})
	c.unprivilegedUser()
	c.run("nomad", "job", "run", "-detach", "jobspecs/jobspec/jobspec.nomad.hcl")
	return c
}

// TestPythonPackage installs the package into new virtual environments, and uses it without activating them.
func TestPythonPackage(t *testing.T) {
	waitInQueue(t)
	root, err := filepath.Abs("..")
	must(t, err)
	output := func(t *testing.T, argv ...string) string {
		t.Helper()
		var stderr strings.Builder
		cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
		}
		return strings.TrimSpace(string(out))
	}
	builder := output(t, "../.tools/python/provide", "wheel")
	dist := t.TempDir()
	output(t, "make", "-C", root, "dist-cli", "DIST="+dist, "PLATFORMS=linux/"+output(t, "go", "env", "GOARCH"))
	output(t, "env", "-C", dist, "sha256sum", "--check", "SHA256SUMS")
	wheel := output(t, "find", dist, "-name", "gangd-*.whl")

	// The pinned build backend replaces the one that pip would download.
	backend := "PYTHONPATH=" + output(t, builder, "-c", "import sysconfig; print(sysconfig.get_path('purelib'))")
	c := startPythonCluster(t)
	for _, source := range []struct{ name, requirement string }{{"from the wheel", wheel}, {"from git", "git+file://" + root}} {
		t.Run(source.name, func(t *testing.T) {
			venv := t.TempDir()
			output(t, builder, "-m", "venv", venv)
			output(t, "env", backend, venv+"/bin/pip", "install", "--no-index", "--no-build-isolation", source.requirement)
			requireSubstrings(t, output(t, venv+"/bin/gangd", "version"), strings.Split(output(t, "../.tools/version"), "+")[0])

			// No other gangd is on PATH, only the git that packs the project.
			tools := t.TempDir()
			must(t, os.Symlink(output(t, "which", "git"), tools+"/git"))
			newPythonUser(t, c, venv+"/bin/python", "PATH="+tools).sweep()
		})
	}
	t.Run("further cases", func(t *testing.T) { newSourceUser(t, c).run("cases.py", nodesPython) })
}

// BenchmarkPython compares the time until a program starts with gangd.run and with `gangd run`, as medians. It also
// submits a sweep, and counts the processes that wait for it, both run by run and with gangd.wait.
func BenchmarkPython(b *testing.B) {
	u := newSourceUser(b, startPythonCluster(b))
	var metrics map[string]float64
	for b.Loop() {
		must(b, json.Unmarshal(u.run("measure.py", fmt.Sprint(*sweepSize)), &metrics))
	}
	for name, value := range metrics {
		b.ReportMetric(value, name)
	}
}
