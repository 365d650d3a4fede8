package transfer

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"syscall"
	"testing"
	"time"
)

var scale = flag.Float64("scale", 1, "multiplies the size of large files, and the number of small ones")

func must(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func scaled(n int) int { return int(float64(n) * *scale) }

// writeFiles returns a directory of random files, 500 to a folder, and their names.
func writeFiles(b *testing.B, count, size int) (dir string, names []string) {
	dir = b.TempDir()
	random := rand.NewChaCha8([32]byte{})
	for i := range count {
		name := fmt.Sprintf("results/%04d/%06d", i/500, i)
		must(b, os.MkdirAll(filepath.Join(dir, filepath.Dir(name)), 0o755))
		f, err := os.Create(filepath.Join(dir, name))
		must(b, err)
		_, err = io.CopyN(f, random, int64(size))
		must(b, err)
		must(b, f.Close())
		names = append(names, name)
	}
	return dir, names
}

func openRoot(b *testing.B, dir string) *os.Root {
	root, err := os.OpenRoot(dir)
	must(b, err)
	b.Cleanup(func() { root.Close() })
	return root
}

// clearDir deletes the content of a directory.
func clearDir(b *testing.B, dir string) {
	entries, err := os.ReadDir(dir)
	must(b, err)
	for _, entry := range entries {
		must(b, os.RemoveAll(filepath.Join(dir, entry.Name())))
	}
}

func run(b *testing.B, command ...string) {
	b.Helper()
	if output, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
		b.Fatalf("%v: %v\n%s", command, err, output)
	}
}

// cost holds the total time and the peak memory of the runs of one side of a comparison.
type cost struct {
	runs         int
	elapsed, cpu time.Duration
	// peakKiB is this process's peak memory.
	peakKiB int
}

// measure times a transfer, and the sync of the file system after it, and adds the result to c.
func (c *cost) measure(b *testing.B, transfer func()) {
	const resetPeak = "5" // see proc_pid_clear_refs(5)
	run(b, "sync", "--file-system", os.TempDir())
	debug.FreeOSMemory()
	must(b, os.WriteFile("/proc/self/clear_refs", []byte(resetPeak), 0))
	cpu := cpuTime(b)
	began := time.Now()
	transfer()
	run(b, "sync", "--file-system", os.TempDir())
	c.runs++
	c.elapsed += time.Since(began)
	c.cpu += cpuTime(b) - cpu
	c.peakKiB = max(c.peakKiB, peakKiB(b))
}

// cpuTime returns the CPU time of this process and its exited children, which excludes the S3 server.
func cpuTime(b *testing.B) (total time.Duration) {
	for _, who := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
		var usage syscall.Rusage
		must(b, syscall.Getrusage(who, &usage))
		total += time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	return total
}

func peakKiB(b *testing.B) (kib int) {
	status, err := os.ReadFile("/proc/self/status")
	must(b, err)
	_, value, _ := bytes.Cut(status, []byte("VmHWM:"))
	_, err = fmt.Sscan(string(value), &kib)
	must(b, err)
	return kib
}

// comparison holds the costs of gangd and of the plain copy, for one direction of a transfer.
type comparison struct{ gangd, plain cost }

func (c *comparison) report(b *testing.B, name string) {
	runs := float64(c.gangd.runs)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(c.gangd.elapsed.Seconds()/c.plain.elapsed.Seconds(), name+"-ratio")
	b.ReportMetric(c.gangd.elapsed.Seconds()/runs, name+"-s")
	b.ReportMetric(c.gangd.cpu.Seconds()/runs, name+"-cpu-s")
	b.ReportMetric(float64(c.gangd.peakKiB)/1024, name+"-MiB")
	b.ReportMetric(c.plain.elapsed.Seconds()/runs, name+"-plain-s")
	b.ReportMetric(c.plain.cpu.Seconds()/runs, name+"-plain-cpu-s")
}
