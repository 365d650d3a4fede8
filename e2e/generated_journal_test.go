package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// journalEvent is a line that testdata/generated/program.py has written.
type journalEvent struct {
	// Kind is start, open, file, directory, waiting or exit. A file is journaled after it was closed.
	Kind                 string
	Attempt, Member, PID int
	Place, Name          string
	// SHA256 is the digest of a file's content. For open, it is the digest of the content that is about to be replaced.
	SHA256 string
	Code   int
}

// runJournal records what the members of a case have done, in order. The programs write it, so it does not depend on gangd.
type runJournal []journalEvent

func readJournal(t testing.TB, path string) runJournal {
	t.Helper()
	content, err := os.ReadFile(path)
	must(t, err)
	var journal runJournal
	for line := range bytes.Lines(content) {
		if !bytes.HasSuffix(line, []byte("\n")) {
			break // the line is still being written
		}
		var e journalEvent
		must(t, json.Unmarshal(line, &e))
		journal = append(journal, e)
	}
	return journal
}

func (j runJournal) where(keep func(journalEvent) bool) runJournal {
	return slices.DeleteFunc(slices.Clone(j), func(e journalEvent) bool { return !keep(e) })
}

func (j runJournal) ofKind(kinds ...string) runJournal {
	return j.where(func(e journalEvent) bool { return slices.Contains(kinds, e.Kind) })
}

func (j runJournal) ofAttempt(attempt int) runJournal {
	return j.where(func(e journalEvent) bool { return e.Attempt == attempt })
}

func (j runJournal) lastAttempt() (last int) {
	for _, e := range j {
		last = max(last, e.Attempt)
	}
	return last
}

// ownExit returns an attempt's exit code, and reports whether the attempt has ended by itself. That is the case once
// all members have exited or one has failed.
func (j runJournal) ownExit(attempt, members int) (code int, exited bool) {
	exits := j.ofAttempt(attempt).ofKind("exit")
	for _, e := range exits {
		if e.Code != 0 {
			return e.Code, true
		}
	}
	return 0, len(exits) == members
}

// anyAlive reports whether a process that wrote one of the events is still running.
func (j runJournal) anyAlive() bool {
	return slices.ContainsFunc(j, func(e journalEvent) bool {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", e.PID))
		return err == nil && !strings.Contains(string(status), "(zombie)")
	})
}

func (e journalEvent) String() string {
	text := fmt.Sprintf("attempt %d, member %d: %s", e.Attempt, e.Member, e.Kind)
	switch {
	case e.Kind == "exit":
		return fmt.Sprintf("%s %d", text, e.Code)
	case e.Name != "":
		return fmt.Sprintf("%s %q in %s", text, e.Name, e.Place)
	}
	return text
}
