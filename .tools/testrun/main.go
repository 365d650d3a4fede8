// Command testrun runs `go test` for `make test`, and collects the material for its summary.
//
//	testrun DIR [-FLAG[=VALUE]...] PACKAGE...
//
// It appends to two files in DIR: "times" has the seconds that each part took, and "failed" the
// last message of each failure and the command that reproduces it. A test's attribute "queued", set with T.Attr, is a
// duration that does not count as its time. If DIR is "-", it writes no files.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"gotest.tools/gotestsum/testjson"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: testrun DIR [-FLAG[=VALUE]...] PACKAGE...")
		os.Exit(2)
	}
	if err := run(os.Stdout, os.Args[1], os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, "testrun:", err)
		os.Exit(1)
	}
}

func run(out io.Writer, dir string, args []string) error {
	flags := slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return !strings.HasPrefix(arg, "-") })
	result, failure := goTest(out, args)
	if result == nil {
		return failure
	}
	if err := appendLines(dir, "times", times(result)...); err != nil || failure == nil {
		return err
	}
	failed := parts(result.Failed())
	if len(failed) == 0 {
		return errors.Join(failure, appendLines(dir, "failed", command(args)))
	}
	var errs []error
	for _, p := range failed {
		lines := append(lastMessage(result, p), command(slices.Concat(flags, p.arguments())))
		errs = append(errs, fmt.Errorf("%s failed", p), appendLines(dir, "failed", lines...))
	}
	return errors.Join(errs...)
}

// goTest prints the progress and the summary of `go test`. The result is nil if its output could not be read.
func goTest(out io.Writer, args []string) (*testjson.Execution, error) {
	cmd := exec.Command("go", slices.Concat([]string{"test", "-json"}, args)...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	result, err := testjson.ScanTestOutput(testjson.ScanConfig{
		Stdout:  events,
		Handler: printer{out, testjson.NewEventFormatter(out, "pkgname", testjson.FormatOptions{HideEmptyPackages: true})},
		Stop:    func() { _ = cmd.Process.Signal(os.Interrupt) },
	})
	if err != nil {
		return nil, errors.Join(err, cmd.Wait())
	}
	summary := testjson.SummarizeAll
	if slices.Contains(args, "-short") {
		summary &^= testjson.SummarizeSkipped // skipped tests are expected with -short
	}
	testjson.PrintSummary(out, result, summary)
	return result, cmd.Wait()
}

// printer adapts a formatter to testjson.EventHandler.
type printer struct {
	out io.Writer
	testjson.EventFormatter
}

// Event also prints the result of each top-level test in e2e, because that package runs for minutes.
func (p printer) Event(e testjson.TestEvent, x *testjson.Execution) error {
	topLevel := e.Test != "" && !strings.Contains(e.Test, "/")
	if topLevel && e.Action.IsTerminal() && path.Base(e.Package) == "e2e" {
		fmt.Fprintf(p.out, "   %s: %s\n", e.Test, e.Action)
	}
	return p.Format(e, x)
}

func (p printer) Err(string) error { return nil }

// command returns the shell command that runs `go test` with these arguments and this run's seed.
func command(args []string) string {
	words := []string{"go", "test"}
	if seed := os.Getenv("RAPID_SEED"); seed != "" {
		words = slices.Insert(words, 0, "RAPID_SEED="+seed)
	}
	for _, arg := range slices.Compact(slices.Clone(args)) {
		if strings.ContainsAny(arg, " ^$\\'\"()|*") {
			arg = "'" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
		}
		words = append(words, arg)
	}
	return strings.Join(words, " ")
}

func appendLines(dir, name string, lines ...string) error {
	if dir == "-" {
		return nil
	}
	file, err := os.OpenFile(filepath.Join(dir, name), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	var text strings.Builder
	for _, line := range lines {
		text.WriteString(line + "\n")
	}
	_, err = file.WriteString(text.String()) // one write, because other stages append too
	return errors.Join(err, file.Close())
}
