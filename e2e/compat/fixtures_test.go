package compat

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const root = "../.."

// eachRelease runs check on the directory of each release that has the fixture.
// An older release lacks the fixtures that were introduced after it.
func eachRelease(t *testing.T, fixture string, check func(t *testing.T, dir string)) {
	t.Helper()
	eachFixture(t, fixture, func(t *testing.T, path string) { check(t, filepath.Dir(path)) })
}

// eachFixture runs check on each file of any release that matches the pattern.
func eachFixture(t *testing.T, pattern string, check func(t *testing.T, path string)) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join("testdata", "*", pattern))
	if len(paths) == 0 {
		t.Fatalf("no release has %s: %v", pattern, err)
	}
	for _, path := range paths {
		t.Run(strings.TrimPrefix(path, "testdata/"), func(t *testing.T) { check(t, path) })
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	must(t, err)
	return string(text)
}

func lines(text string) []string { return strings.Split(strings.TrimSpace(text), "\n") }

func decode[T any](t *testing.T, text string) (value T) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &value); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	return value
}

// requireValues checks that current, encoded as JSON, has every value of the released JSON.
func requireValues(t *testing.T, what, released string, current any) {
	t.Helper()
	encoded, err := json.Marshal(current)
	must(t, err)
	for _, lost := range Missing(decode[any](t, released), decode[any](t, string(encoded))) {
		t.Errorf("%s: %s", what, lost)
	}
}

// requireRecordValues is like requireValues, but starts each path with the record's kind, as droppedFields does.
func requireRecordValues(t *testing.T, key, kind, released string, current any) {
	t.Helper()
	requireValues(t, key, fmt.Sprintf("{%q: %s}", kind, released), map[string]any{kind: current})
}

// output returns the standard output of a program that must succeed.
func output(t *testing.T, program string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", program, args, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// runGangd runs the binary of `make build` in a directory.
func runGangd(t *testing.T, dir string, args ...string) (stdout, stderr string, exit int) {
	t.Helper()
	binary, err := filepath.Abs(root + "/.bin/gangd")
	must(t, err)
	// Stat also tells go test's cache that the result depends on the binary.
	if _, err := os.Stat(binary); err != nil {
		t.Fatalf("%v: run make build", err)
	}
	var errorOutput strings.Builder
	cmd := exec.CommandContext(t.Context(), binary, args...)
	cmd.Dir = dir
	cmd.Stderr = &errorOutput
	cmd.Env = []string{"HOME=" + t.TempDir()}
	out, err := cmd.Output()
	if !errors.As(err, new(*exec.ExitError)) {
		must(t, err)
	}
	return string(out), errorOutput.String(), cmd.ProcessState.ExitCode()
}

// gangd returns the standard output of a command that must succeed.
func gangd(t *testing.T, args ...string) string {
	t.Helper()
	stdout, stderr, exit := runGangd(t, ".", args...)
	if exit != 0 {
		t.Fatalf("gangd %v: exit code %d\n%s", args, exit, stderr)
	}
	return stdout
}
