package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// fakeTrainer is one run of testdata/saves/train.py, across all its attempts.
type fakeTrainer struct {
	t testing.TB
	// dir holds the program, its journal, and the file that hurry creates.
	dir string
}

// trainerEvent is a line of a fakeTrainer's journal.
type trainerEvent struct {
	// Kind is start, step, saving, saved or mixture.
	Kind                string
	Rank, Attempt, Step int
	// Time is in Unix seconds. Seconds is the duration of a save.
	Time, Seconds float64
}

// newFakeTrainer prepares a run in a new directory below parent, which the gang's user must be able to reach.
func newFakeTrainer(t testing.TB, parent string) fakeTrainer {
	dir, err := os.MkdirTemp(parent, "trainer-")
	must(t, err)
	must(t, os.Chmod(dir, 0o755))
	must(t, os.CopyFS(dir, os.DirFS("testdata/saves")))
	journal := filepath.Join(dir, "journal")
	must(t, os.WriteFile(journal, nil, 0o666))
	must(t, os.Chmod(journal, 0o666))
	return fakeTrainer{t, dir}
}

// command returns the program's command line.
func (f fakeTrainer) command(options string) string {
	return "/usr/bin/python3 " + f.dir + "/train.py " + f.dir + " " + options
}

// hurry makes the remaining steps take no time.
func (f fakeTrainer) hurry() { must(f.t, os.WriteFile(filepath.Join(f.dir, "hurry"), nil, 0o644)) }

// events returns all ranks' events of one kind, oldest first.
func (f fakeTrainer) events(kind string) (events []trainerEvent) {
	journal, err := os.ReadFile(filepath.Join(f.dir, "journal"))
	must(f.t, err)
	for line := range strings.Lines(string(journal)) {
		if !strings.HasSuffix(line, "\n") {
			break // the line is still being written
		}
		var e trainerEvent
		must(f.t, json.Unmarshal([]byte(line), &e))
		if e.Kind == kind {
			events = append(events, e)
		}
	}
	return events
}

// last returns the newest event of one kind, or the zero value.
func (f fakeTrainer) last(kind string) trainerEvent {
	events := f.events(kind)
	if len(events) == 0 {
		return trainerEvent{}
	}
	return events[len(events)-1]
}
