package command

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/gang"
)

func newFailedGang(t *testing.T) *savingGang {
	g := newSavingGang(t)
	g.State = gang.Failed
	g.Attempt = 2
	g.GPUs = 16
	g.PerNode = 8
	return g
}

func (g *savingGang) cat(name string) (code int, out, errOut string) {
	return runCLI(g.t.Context(), session{address: g.address, args: []string{"cat", "-partial", string(g.ID), name}})
}

func TestCat_PrintsWhatADownloadWrites(t *testing.T) {
	g := newFailedGang(t)
	g.uploadOutput(1, 0, sizes{"early": 1, "log": 2})
	g.uploadOutput(2, 0, sizes{"log": 3, "model": 4, "best": -1})
	g.uploadOutput(2, 1, sizes{"log": 5, "model": 9 << 20, "best": -1, "own": -1, "z": 6})
	if code, _, errOut := runCLI(t.Context(), session{address: g.address, args: []string{"download", "-partial", string(g.ID), g.target}}); code != exit.OK {
		t.Fatal(errOut)
	}
	files := downloaded(t, g.target)
	if len(files) < 10 {
		t.Fatalf("the download has only %v", files)
	}
	for name, size := range files {
		if strings.HasPrefix(name, ".gangd") {
			continue
		}
		if code, out, errOut := g.cat(name); code != exit.OK || out != strings.Repeat("\x00", int(size)) {
			t.Errorf("%s: got exit code %d and %d bytes, want %d bytes\n%s", name, code, len(out), size, errOut)
		}
	}
	if code, _, errOut := g.cat("missing"); code != exit.Refused || !strings.Contains(errOut, `no output file "missing"`) {
		t.Errorf("a missing file: exit code %d\n%s", code, errOut)
	}
}

func TestCat_SkipsOtherFiles(t *testing.T) {
	g := newFailedGang(t)
	g.uploadOutput(1, 0, sizes{"a": 9 << 20, "z": 6})
	requests := 0
	g.onContent = func(string) { requests++ }
	_, out, errOut := g.cat("z")
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(out) != 6 || requests != 2 {
		t.Errorf("got %d bytes with %d requests, want 6 bytes with one request before the large file and one after it\n%s", len(out), requests, errOut)
	}
}
