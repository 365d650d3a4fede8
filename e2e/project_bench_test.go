package e2e

import (
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

var (
	projectMB    = flag.Int("project.mb", 1000, "size of BenchmarkProject's large project, up to 1073")
	projectFiles = flag.Int("project.files", 5000, "number of files in BenchmarkProject's source tree, up to 10000")
)

// BenchmarkProject times gangd run until its program starts, and compares that with a plain copy along the same
// route. A new project goes to the store and from there to the node. An unchanged one only goes to the node. The
// daily upload quota allows four iterations at the default size.
func BenchmarkProject(b *testing.B) {
	c := startCluster(b, clusterOptions{basePort: 5600, clients: 1, vars: map[string]string{"lane_idle": "5m"}})
	c.run("nomad", "job", "run", "-detach", "jobspecs/jobspec/jobspec.nomad.hcl")
	const toStoreAndNode = `cp -r "$0" "$1/store"; sync -f "$1"; cp -r "$1/store" "$1/node"`
	const toNode = `tar -cC "$0" . | tar -xC "$1"`
	large := b.TempDir()
	random := rand.NewChaCha8([32]byte{})
	rewrite := func() { writeWeights(b, large, random) }
	tree := writeSourceTree(b, *projectFiles)
	timeProjectStart(b, c, tree) // opens the lane, and uploads the tree

	b.Run("unchanged_tree", func(b *testing.B) { compareProject(b, c, tree, toNode, func() {}) })
	b.Run("new_large", func(b *testing.B) { compareProject(b, c, large, toStoreAndNode, rewrite) })
	if entries, _ := os.ReadDir(large); len(entries) == 0 { // new_large was not selected
		rewrite()
		timeProjectStart(b, c, large)
	}
	b.Run("unchanged_large", func(b *testing.B) { compareProject(b, c, large, toNode, func() {}) })
}

func compareProject(b *testing.B, c *testCluster, project, plainCopy string, prepare func()) {
	var gangd, plain time.Duration
	var peakKiB int64
	for b.Loop() {
		prepare()
		syscall.Sync()
		started, kib := timeProjectStart(b, c, project)
		gangd += started
		peakKiB = max(peakKiB, kib)

		target := b.TempDir()
		syscall.Sync()
		began := time.Now()
		must(b, exec.Command("sh", "-ec", plainCopy, project, target).Run())
		plain += time.Since(began)
		must(b, os.RemoveAll(target))
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(gangd.Seconds()/plain.Seconds(), "ratio")
	b.ReportMetric(gangd.Seconds()/float64(b.N), "start-s")
	b.ReportMetric(plain.Seconds()/float64(b.N), "plain-s")
	b.ReportMetric(float64(peakKiB)/1024, "cli-MiB")
}

// timeProjectStart returns the time from gangd run until its program starts, and the command's peak memory.
func timeProjectStart(b *testing.B, c *testCluster, project string) (started time.Duration, peakKiB int64) {
	cmd := exec.Command(filepath.Join(c.bin, "gangd"), "run", "--", "date", "+%s%N")
	cmd.Dir = project
	cmd.Env = append(slices.Clone(c.env), "PATH="+os.Getenv("PATH"), "XDG_CACHE_HOME="+filepath.Join(filepath.Dir(project), "cache"))
	began := time.Now()
	out, err := cmd.Output()
	must(b, err)
	nanos, err := strconv.ParseInt(strings.TrimSpace(string(out)), 10, 64)
	must(b, err)
	return time.Unix(0, nanos).Sub(began), cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss
}

// writeWeights fills dir with four incompressible files.
func writeWeights(b *testing.B, dir string, random io.Reader) {
	const files = 4
	for i := range files {
		f, err := os.Create(filepath.Join(dir, fmt.Sprint("weights", i)))
		must(b, err)
		_, err = io.CopyN(f, random, int64(*projectMB)*1e6/files)
		must(b, err)
		must(b, f.Close())
	}
}
