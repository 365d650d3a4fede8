package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
)

const secondPart = `RAPID_SEED=7 go test -count=1 ./testdata/e2e -run '^TestCluster$/^node'\''s_\(second\)$'` + "\n"

// runSample returns the error of a run, and a reader of the files that it wrote.
func runSample(t *testing.T, fault string, packages ...string) (func(name string) string, error) {
	dir := t.TempDir()
	t.Setenv("RESULTS", dir)
	t.Setenv("FAULT", fault)
	t.Setenv("RAPID_SEED", "7")
	err := run(t.Output(), dir, append([]string{"-count=1", "./testdata/e2e"}, packages...))
	return func(name string) string {
		text, _ := os.ReadFile(filepath.Join(dir, name)) // a missing file is an empty list
		return string(text)
	}, err
}

func TestRun_ListsTheFailedPartAndRunsItOnce(t *testing.T) {
	for fault, want := range map[string]string{"none": "", "fail": secondPart, "panic": secondPart, "crash": secondPart} {
		t.Run(fault, func(t *testing.T) {
			read, err := runSample(t, fault)
			if (err != nil) != (want != "") || read("runs") != "first 7\nsecond 7\n" || read("failed") != want {
				t.Errorf("error %v, runs %q, failed %q; want failed %q", err, read("runs"), read("failed"), want)
			}
		})
	}
}

func TestRun_QuotesTheLastMessage(t *testing.T) {
	read, _ := runSample(t, "message")
	if want := regexp.MustCompile(`^# sample_test.go:\d+: planted\n` + regexp.QuoteMeta(secondPart) + `$`); !want.MatchString(read("failed")) {
		t.Errorf("failed is %q, want a match of %s", read("failed"), want)
	}
}

func TestRun_PrintedCommandReproducesTheFailure(t *testing.T) {
	read, _ := runSample(t, "fail")
	out, err := exec.Command("sh", "-c", read("failed")).CombinedOutput()
	if err == nil || !regexp.MustCompile(`FAIL: TestCluster/node's_\(second\)/nested`).Match(out) {
		t.Errorf("%s: %v\n%s", read("failed"), err, out)
	}
}

func TestRun_ListsAPackageThatDoesNotBuild(t *testing.T) {
	read, err := runSample(t, "none", "./testdata/broken")
	if want := "RAPID_SEED=7 go test -count=1 ./testdata/broken\n"; err == nil || read("failed") != want {
		t.Errorf("error %v, failed %q; want %q", err, read("failed"), want)
	}
}

func TestRun_TimesPartsButNotTheirParents(t *testing.T) {
	read, err := runSample(t, "none")
	want := regexp.MustCompile(`^ +0\.0 s  testdata/e2e TestCluster/first\n +(0\.[1-9]|[1-9]\d*\.\d) s  testdata/e2e TestCluster/node's_\(second\)\n$`)
	if err != nil || !want.MatchString(read("times")) {
		t.Errorf("error %v, times:\n%s", err, read("times"))
	}
}
