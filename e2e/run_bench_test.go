package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// BenchmarkRun measures `gangd run` on an idle cluster, for a project that has been uploaded before. The metrics are
// medians in milliseconds from the command's start: until the program starts, and until the command exits. For
// comparison, tar-ms is a local copy of the same files through tar and gzip.
func BenchmarkRun(b *testing.B) {
	c := startCluster(b, clusterOptions{basePort: 5600, clients: 2, vars: map[string]string{"lane_idle": "5m"}})
	c.run("nomad", "job", "run", "-detach", "jobspecs/jobspec/jobspec.nomad.hcl")
	memory := 1024
	sameMemory := func() int { return memory }
	otherMemory := func() int { // a lane is reused only for the same resources
		memory++
		return memory
	}
	for _, files := range []int{20, 5000} {
		project := writeSourceTree(b, files)
		b.Run(fmt.Sprint(files, " files in a warm lane"), func(b *testing.B) { benchmarkRun(b, c, project, sameMemory) })
		b.Run(fmt.Sprint(files, " files in a new lane"), func(b *testing.B) { benchmarkRun(b, c, project, otherMemory) })
	}
}

// timeRun runs `gangd run` with a program that prints the time in Unix nanoseconds. It returns the durations until
// that time, and until the command exits.
func timeRun(b *testing.B, c *testCluster, project string, args ...string) (started, exited time.Duration) {
	cmd := exec.Command(filepath.Join(c.bin, "gangd"), append([]string{"run"}, args...)...)
	cmd.Dir = project
	cmd.Env = append(slices.Clone(c.env), "PATH="+os.Getenv("PATH"), "XDG_CACHE_HOME="+filepath.Join(filepath.Dir(project), "cache"))
	began := time.Now()
	out, err := cmd.Output()
	must(b, err)
	nanos, err := strconv.ParseInt(strings.TrimSpace(string(out)), 10, 64)
	must(b, err)
	return time.Unix(0, nanos).Sub(began), time.Since(began)
}

func benchmarkRun(b *testing.B, c *testCluster, project string, memoryMiB func() int) {
	run := func() (started, exited time.Duration) {
		return timeRun(b, c, project, "-memory", fmt.Sprint(memoryMiB(), "MiB"), "--", "date", "+%s%N")
	}
	run() // uploads the project
	took := make(map[string][]float64)
	for b.Loop() {
		started, exited := run()
		took["start-ms"] = append(took["start-ms"], millis(started))
		took["exit-ms"] = append(took["exit-ms"], millis(exited))

		local := exec.Command("sh", "-c", `tar -cC "$0" . | gzip -1 | tar -xzC "$1"`, project, b.TempDir())
		began := time.Now()
		must(b, local.Run())
		took["tar-ms"] = append(took["tar-ms"], millis(time.Since(began)))
	}
	for name, values := range took {
		slices.Sort(values)
		b.ReportMetric(values[len(values)/2], name)
	}
}

// writeSourceTree writes files of about 4 KiB of text, 25 to a directory.
func writeSourceTree(b *testing.B, files int) string {
	root := b.TempDir()
	random := rand.New(rand.NewPCG(1, uint64(files)))
	for n := range files {
		var text strings.Builder
		for text.Len() < 4<<10 {
			fmt.Fprintf(&text, "value_%d = compute(value_%d)\n", random.IntN(1000), random.IntN(1000))
		}
		path := filepath.Join(root, fmt.Sprint("package", n/25), fmt.Sprint("module", n, ".py"))
		must(b, os.MkdirAll(filepath.Dir(path), 0o755))
		must(b, os.WriteFile(path, []byte(text.String()), 0o644))
	}
	return root
}
