package command

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

func TestSim(t *testing.T) {
	text, err := os.ReadFile("testdata/scenario.hcl")
	if err != nil {
		t.Fatal(err)
	}
	for name, s := range map[string]session{
		"sim":            {args: []string{"sim", "testdata/scenario.hcl"}},
		"sim-json":       {args: []string{"sim", "-json", "-seed", "7", "testdata/scenario.hcl"}},
		"sim-until":      {args: []string{"sim", "-", "-until", "1.5s"}, stdin: string(text)},
		"sim-unreadable": {args: []string{"sim", "-json", "testdata/wrong-scenario.hcl"}},
		"sim-stdin":      {args: []string{"sim", "-"}, stdin: "cluster {\n"},
		"sim-no-file":    {args: []string{"sim", "testdata/none.hcl"}},
		"sim-two-files":  {args: []string{"sim", "a.hcl", "b.hcl"}},
		"sim-before":     {args: []string{"sim", "-until", "-1s", "testdata/scenario.hcl"}},
		"sim-no-unit":    {args: []string{"sim", "-until", "10", "testdata/scenario.hcl"}},
	} {
		t.Run(name, func(t *testing.T) {
			code, out, errOut := runCLI(t.Context(), s)
			commandtest.CompareGolden(t, name, transcript(session{args: s.args, address: "no agent"}, code, out, errOut))
		})
	}
}

// The replay of each scenario matches its recording.
func TestReplay_MatchesEveryRecordedScenario(t *testing.T) {
	files, err := filepath.Glob("../sim/testdata/*.hcl")
	if err != nil || len(files) == 0 {
		t.Fatalf("found %d scenarios (%v), want at least one", len(files), err)
	}
	for _, scenario := range files {
		file := filepath.Join(t.TempDir(), "play.jsonl")
		for _, args := range [][]string{{"-record", file, scenario}, {"-replay", file}} {
			if code, _, errOut := runCLI(t.Context(), session{args: append([]string{"sim"}, args...)}); code != exit.OK {
				t.Errorf("gangd sim %v: %s", args, errOut)
			}
		}
	}
}

// fullDisk fails every write.
type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, errors.New("the disk is full") }

func TestSim_ReportsAWriteError(t *testing.T) {
	for _, options := range [][]string{{}, {"-json"}} {
		var errOut bytes.Buffer
		term := &terminal.Terminal{Out: fullDisk{}, Err: &errOut, Now: time.Now}
		if code := execute(t.Context(), term, append([]string{"sim", "testdata/scenario.hcl"}, options...)); code != exit.Refused || errOut.Len() == 0 {
			t.Errorf("%v: exit %d, %q", options, code, errOut.String())
		}
	}
}
