// Package nvmltest runs tests against a stand-in for libnvidia-ml.so.1, so that nvml = "real" and
// its cgo calls are tested without a GPU. testdata/libnvidia-ml.c describes the stand-in.
package nvmltest

import (
	"bytes"
	"cmp"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

//go:embed testdata/libnvidia-ml.c
var source []byte

// dirVariable names the directory of the library and its control files.
const dirVariable = "NVML_STANDIN_DIR"

// Driver controls the stand-in.
type Driver struct {
	tb  testing.TB
	dir string
}

// UUID returns the UUID of the stand-in's GPU with this index.
func UUID(index int) string { return fmt.Sprintf("GPU-%08x-0000-4000-8000-000000000000", index) }

// Run runs the body of a top-level test in a new process that finds the stand-in, because the
// dynamic linker reads its search path only at startup. It needs a C compiler, as cgo does.
func Run(t *testing.T, body func(*Driver)) {
	t.Helper()
	if dir := os.Getenv(dirVariable); dir != "" {
		body(&Driver{tb: t, dir: dir})
		return
	}
	t.Parallel()
	if output := rerun(t, "-test.run="+runPattern(t)); !strings.Contains(output, "--- PASS: "+t.Name()) {
		t.Errorf("the test did not pass with the stand-in library:\n%s", output)
	}
}

// RunBenchmark is like Run, but runs the body of a benchmark once. It logs the result.
func RunBenchmark(b *testing.B, body func(*Driver)) {
	b.Helper()
	if dir := os.Getenv(dirVariable); dir != "" {
		body(&Driver{tb: b, dir: dir})
		return
	}
	b.Log(rerun(b, "-test.run=^$", "-test.benchtime=1x", "-test.bench="+runPattern(b)))
}

func runPattern(tb testing.TB) string { return "^" + regexp.QuoteMeta(tb.Name()) + "$" }

// childFailed reports whether a child process failed. Another test's process.Spawner reaps every child, and may take
// the exit status first. childFailed then returns false, but Run still detects a failure from the child's output.
func childFailed(err error) bool { return err != nil && !errors.Is(err, syscall.ECHILD) }

// rerun starts the test binary with the stand-in, and returns its output.
func rerun(tb testing.TB, args ...string) string {
	tb.Helper()
	driver := Install(tb, tb.TempDir())
	child := exec.CommandContext(tb.Context(), os.Args[0], append(args, "-test.v", "-test.timeout=5m")...)
	child.Env = append(os.Environ(), driver.Env()...)
	output, err := child.CombinedOutput()
	if childFailed(err) {
		tb.Fatalf("with the stand-in library: %v\n%s", err, output)
	}
	return string(output)
}

// Install compiles the stand-in into a directory, for programs that are started with its Env.
func Install(tb testing.TB, dir string) *Driver {
	tb.Helper()
	module, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/NVIDIA/go-nvml").Output()
	if childFailed(err) {
		tb.Fatalf("find go-nvml's nvml.h: %v", err)
	}
	cc := append(strings.Fields(cmp.Or(os.Getenv("CC"), "cc")), "-shared", "-fPIC", "-Wall", "-Werror", "-Wno-deprecated-declarations",
		"-I", filepath.Join(strings.TrimSpace(string(module)), "pkg", "nvml"), "-o", filepath.Join(dir, "libnvidia-ml.so.1"), "-x", "c", "-")
	compile := exec.Command(cc[0], cc[1:]...)
	compile.Stdin = bytes.NewReader(source)
	if output, err := compile.CombinedOutput(); childFailed(err) {
		tb.Fatalf("compile the stand-in for libnvidia-ml (install a C compiler, or set CC): %v\n%s", err, output)
	}
	return &Driver{tb: tb, dir: dir}
}

// Env returns the variables with which a new process loads the stand-in.
func (d *Driver) Env() []string {
	return []string{dirVariable + "=" + d.dir, "LD_LIBRARY_PATH=" + d.dir}
}

func (d *Driver) path(name string) string { return filepath.Join(d.dir, name) }

func (d *Driver) must(err error) {
	d.tb.Helper()
	if err != nil {
		d.tb.Fatal(err)
	}
}

// Set replaces a control file atomically.
func (d *Driver) Set(name string, lines ...string) {
	d.tb.Helper()
	d.must(os.WriteFile(d.path(name+".new"), []byte(strings.Join(lines, "\n")+"\n"), 0o644))
	d.must(os.Rename(d.path(name+".new"), d.path(name)))
}

// Unset removes a control file.
func (d *Driver) Unset(name string) {
	d.tb.Helper()
	d.must(os.RemoveAll(d.path(name)))
}

// XID makes a GPU report an error.
func (d *Driver) XID(index, xid int) {
	d.tb.Helper()
	f, err := os.OpenFile(d.path("events"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	d.must(err)
	defer f.Close()
	_, err = fmt.Fprintln(f, index, xid)
	d.must(err)
}

// Calls returns the number of NVML calls that all processes have started so far.
func (d *Driver) Calls() int {
	info, err := os.Stat(d.path("calls"))
	if err != nil {
		return 0
	}
	return int(info.Size())
}
