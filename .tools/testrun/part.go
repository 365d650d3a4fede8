package main

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"gotest.tools/gotestsum/testjson"
)

// part is the smallest test that can run alone: a top-level test or, in the package e2e, one of its
// direct subtests. Deeper subtests may depend on each other.
type part struct{ pkg, name string }

func partOf(test testjson.TestCase) part {
	depth := 1
	if path.Base(test.Package) == "e2e" {
		depth = 2
	}
	levels := strings.Split(test.Test.Name(), "/")
	return part{test.Package, strings.Join(levels[:min(depth, len(levels))], "/")}
}

func (p part) directory() string { return path.Clean(testjson.RelativePackagePath(p.pkg)) }

func (p part) String() string { return strings.TrimSpace(p.directory() + " " + p.name) }

// arguments returns the `go test` arguments that select the part.
func (p part) arguments() []string {
	if p.name == "" {
		return []string{"./" + p.directory()}
	}
	levels := strings.Split(p.name, "/")
	for i, level := range levels {
		levels[i] = "^" + regexp.QuoteMeta(level) + "$"
	}
	return []string{"./" + p.directory(), "-run", strings.Join(levels, "/")}
}

// parts returns the parts that the tests belong to. It omits a top-level test if one of its subtests is listed.
func parts(tests []testjson.TestCase) (all []part) {
	parents := make(map[part]bool)
	for _, test := range tests {
		p := partOf(test)
		if root, _, nested := strings.Cut(p.name, "/"); nested {
			parents[part{p.pkg, root}] = true
		}
		if !slices.Contains(all, p) {
			all = append(all, p)
		}
	}
	return slices.DeleteFunc(all, func(p part) bool { return parents[p] })
}

// times returns a line for each part, which starts with its duration in seconds.
func times(result *testjson.Execution) (lines []string) {
	for _, name := range result.Packages() {
		tests := result.Package(name).TestCases()
		timed := parts(tests)
		for _, test := range tests {
			if p := (part{name, test.Test.Name()}); slices.Contains(timed, p) {
				queued, _ := time.ParseDuration(test.Attributes["queued"]) // usually absent
				lines = append(lines, fmt.Sprintf("%6.1f s  %s", max(0, test.Elapsed-queued).Seconds(), p))
			}
		}
	}
	return lines
}

// messageStart matches the first line of a test's message.
var messageStart = regexp.MustCompile(`^\s+\w+\.go:\d+: `)

// lastMessage returns, as a shell comment, the last message of the first test that failed in a part.
// Logs that a cluster prints afterwards would otherwise bury it.
func lastMessage(result *testjson.Execution, p part) []string {
	for _, test := range result.Failed() {
		if partOf(test) != p {
			continue
		}
		for _, line := range slices.Backward(result.OutputLines(test)) {
			if messageStart.MatchString(line) {
				return []string{fmt.Sprintf("# %.300s", strings.TrimSpace(line))}
			}
		}
	}
	return nil
}
