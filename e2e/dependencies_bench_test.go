package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/fstest"
)

// BenchmarkDependencies measures later runs of a project whose package is in the node's cache. The metrics are medians
// in milliseconds, from the command's start until the program has imported the package. plain-ms is a run of the same
// project without dependencies.
func BenchmarkDependencies(b *testing.B) {
	c := startCluster(b, clusterOptions{basePort: 5600, clients: 1, vars: map[string]string{"lane_idle": "5m"}})
	c.run("nomad", "job", "run", "-detach", "jobspecs/jobspec/jobspec.nomad.hcl")
	uv, err := os.ReadFile(filepath.Join(filepath.Dir(providePython(b, "uv")), "uv"))
	must(b, err)
	for _, files := range []int{1, 10_000} {
		b.Run(fmt.Sprint(files, " files"), func(b *testing.B) {
			content := make(fstest.MapFS)
			for n := range files {
				content[fmt.Sprintf("data/%d/%d", n/100, n)] = &fstest.MapFile{Data: make([]byte, 32<<10), Mode: 0o644}
			}
			index, _ := startWheelIndex(b, content)
			project := b.TempDir()
			must(b, os.CopyFS(project, fstest.MapFS{
				"uv":             {Data: uv, Mode: 0o755}, // tenants cannot see the tools in /var/tmp
				"pyproject.toml": {Data: fmt.Appendf(nil, dailyLoopProject, index)},
			}))
			benchmarkDependencies(b, c, project)
		})
	}
}

func benchmarkDependencies(b *testing.B, c *testCluster, project string) {
	const printTime = "import time; print(time.time_ns())"
	commands := map[string][]string{
		"plain-ms": {nodesPython, "-c", printTime},
		"uv-ms":    {"./uv", "run", "--python", nodesPython, "python", "-c", "import greeting; " + printTime},
	}
	timeToStart := func(argv []string) float64 {
		started, _ := timeRun(b, c, project, append([]string{"--"}, argv...)...)
		return millis(started)
	}
	timeToStart(commands["uv-ms"]) // fills the cache
	took := make(map[string][]float64)
	for b.Loop() {
		for name, argv := range commands {
			took[name] = append(took[name], timeToStart(argv))
		}
	}
	for name, values := range took {
		slices.Sort(values)
		b.ReportMetric(values[len(values)/2], name)
	}
}
