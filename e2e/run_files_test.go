package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"testing/fstest"
)

// downloadMarker is the hidden file at the top of every downloaded directory.
const downloadMarker = ".gangd-download"

// testSameCommandTwice runs a program that reads and writes through links out of its project. The program also writes
// to results, and fails if its project already has that directory or a copy of it.
func (e engineer) testSameCommandTwice() {
	must(e.t, errors.Join(
		os.CopyFS(filepath.Dir(e.project), fstest.MapFS{"common/value": {Data: []byte("shared")}, "store": {Mode: os.ModeDir}}),
		os.Symlink("../common", filepath.Join(e.project, "common")),
		os.Symlink("../store", filepath.Join(e.project, "artifacts")),
	))
	const script = `ls -d results* && exit 9; mkdir results && cp common/value artifacts/copy && echo $GANGD_GANG_ID >results/id`
	_, first := e.requireRun(0, "-o", "results", "--", "sh", "-c", script)
	_, second := e.requireRun(0, "-o", "results", "--", "sh", "-c", script)

	aside := "results." + string(acceptedID(e.t, first))
	requireSubstrings(e.t, second, "left out  results", aside)
	requireSubstrings(e.t, e.readFile(e.project, aside, "results/id"), string(acceptedID(e.t, first)))
	requireSubstrings(e.t, e.readFile(e.project, "results/results/id"), string(acceptedID(e.t, second)))
	requireSubstrings(e.t, e.readFile(e.project, "results/artifacts/copy"), "shared")

	e.requireRun(0, "-include", "results", "--", "sh", "-c", `test "$(echo results*)" = results -a -s results/results/id`)
}
