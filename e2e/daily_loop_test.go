package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/fstest"
)

const dailyLoopPort = 22600

const dailyLoopProject = `[project]
name = "finetune"
version = "1"
requires-python = ">=3.9"
dependencies = ["greeting"]

[tool.uv]
python-downloads = "never"
index = [{ url = %q, default = true }]
`

// installUV returns a directory with uv that tenants can see, unlike the tools in /var/tmp.
func installUV(t *testing.T) string {
	dir, err := os.MkdirTemp("/run", "gangd-uv-")
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	uv, err := os.ReadFile(filepath.Join(filepath.Dir(providePython(t, "uv")), "uv"))
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, "uv"), uv, 0o755))
	must(t, os.Chmod(dir, 0o755))
	return dir
}

// TestDailyLoop follows a model engineer on `sudo gangd dev`. From a git repository whose pyproject.toml needs a
// package that the nodes lack, the engineer fine-tunes a model on two nodes, edits the script, runs the same command
// again, and sweeps from Python.
func TestDailyLoop(t *testing.T) {
	waitInQueue(t)
	i := newInstallation(t, dailyLoopPort)
	i.asRoot = true
	sources, err := filepath.Abs(pythonSources)
	must(t, err)
	i.env = []string{fmt.Sprintf("PATH=%[1]s/usr/bin:%[1]s/tools:%[2]s:%[3]s:%[4]s",
		i.dir, filepath.Dir(torchPython(t)), installUV(t), os.Getenv("PATH"))}
	dev, _ := i.startDev()
	defer dev.Process.Signal(syscall.SIGTERM)

	project := filepath.Join(i.dir, "project")
	must(t, os.CopyFS(project, os.DirFS("testdata/daily")))
	shell := func(line string) string {
		cmd := i.asUser("sh", "-ec", line)
		cmd.Dir = project
		return i.run(cmd)
	}
	// The wheel stands in for PyTorch's, which have gigabytes: it adds the tests' PyTorch to the environment.
	packages := shell(`python -c 'import sysconfig; print(sysconfig.get_path("purelib"))'`)
	index, wheelRequests := startWheelIndex(t, fstest.MapFS{"torch.pth": {Data: []byte(packages), Mode: 0o644}})
	must(t, os.WriteFile(filepath.Join(project, "pyproject.toml"), fmt.Appendf(nil, dailyLoopProject, index), 0o644))
	shell(`python pretrain.py ../weights; gangd model push tiny ../weights`)
	shell(`git init -q; git add .; git -c user.name=t -c user.email=t@example.org commit -qm first`)
	commit := strings.TrimSpace(shell("git rev-parse HEAD"))

	const command = "gangd run -gpus 2 -nodes 2 -processes gpu -model tiny -o results -- uv run train.py"
	first := shell(command)
	requireSubstrings(t, first, "2 workers took 5 steps at "+commit)
	if wheelRequests.Swap(0) == 0 {
		t.Error("the first run downloaded no package")
	}

	second := shell("sed -i 's/^STEPS = 5/STEPS = 9/' train.py; " + command)
	requireSubstrings(t, second, "2 workers took 9 steps at "+commit)
	requireSubstrings(t, shell("gangd status train"), "uv run train.py", commit, "modified")
	if strings.Contains(strings.ToLower(first+second), "warning:") {
		t.Errorf("a correct job got a warning:\n%s%s", first, second)
	}

	shell("PYTHONPATH=" + sources + " python -B sweep.py")
	if lr := shell("cat results/lr.txt"); lr != "0.03" {
		t.Errorf("results has the run with the learning rate %s", lr)
	}
	if n := wheelRequests.Load(); n > 0 {
		t.Errorf("the later runs made %d requests for the package", n)
	}
	for _, earlier := range []string{first, second} {
		shell(fmt.Sprintf("test -s results.%s/model/model.safetensors", acceptedID(t, earlier)))
	}
	if uploaded := shell("gangd download -project train ../code >&2; ls ../code"); strings.Contains(uploaded, "results") {
		t.Errorf("an earlier download was uploaded:\n%s", uploaded)
	}
}
