// Package moderation runs the Python tests of the classifier's server.
package moderation

import (
	"os"
	"os/exec"
	"testing"
)

func TestServer(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(".")); err != nil { // makes go test's cache depend on the files
		t.Fatal(err)
	}
	const script = `python=$(../../.tools/python/provide torch); cd "$0"
		"$python" -m pip install --quiet --no-index --no-deps --dry-run --requirement requirements.txt
		exec "$python" -m unittest --buffer`
	if out, err := exec.CommandContext(t.Context(), "sh", "-ec", script, dir).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
