package logstream

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
)

func TestLogPrinter_UnfinishedLines(t *testing.T) {
	steps := []struct {
		page           client.LogPage
		terminal, file string
	}{
		{commandtest.UnfinishedPage(commandtest.StdoutLine(0, "load.")), "rank 0 | load.", "rank 0 | load."},
		{commandtest.UnfinishedPage(commandtest.StdoutLine(0, "load..")), "rank 0 | load..", "rank 0 | load.."},
		{commandtest.FinishedPage(commandtest.StdoutLine(0, "load.. ok")), "rank 0 | load.. ok\n", "rank 0 | load.. ok\n"},
		{commandtest.UnfinishedPage(commandtest.StdoutLine(0, "1%"), commandtest.StdoutLine(1, "2%")), "rank 0 | load.. ok\nrank 0 | 1%\nrank 1 | 2%", "rank 0 | load.. ok\nrank 0 | 1%\nrank 1 | 2%"},
		{commandtest.UnfinishedPage(commandtest.StdoutLine(0, "5%")), "rank 0 | load.. ok\nrank 0 | 5%\nrank 1 | 2%", "rank 0 | load.. ok\nrank 0 | 1%\nrank 1 | 2%"},
		{commandtest.FinishedPage(commandtest.StdoutLine(1, "100%")), "rank 0 | load.. ok\nrank 1 | 100%\nrank 0 | 5%", "rank 0 | load.. ok\nrank 0 | 1%\nrank 1 | 2%\nrank 1 | 100%\n"},
		{client.LogPage{Complete: true}, "rank 0 | load.. ok\nrank 1 | 100%\nrank 0 | 5%\n", "rank 0 | load.. ok\nrank 0 | 1%\nrank 1 | 2%\nrank 1 | 100%\nrank 0 | 5%\n"},
	}
	for _, live := range []bool{true, false} {
		var out bytes.Buffer
		term := commandtest.BufferedTerminal(&out, &out, live)
		p := NewPrinter(term, term.Out, term.Out, term.Err, Style{})
		for i, step := range steps {
			if err := p.Print("sea", step.page); err != nil {
				t.Fatal(err)
			}
			p.Draw()
			got := out.String()
			want := step.file
			if live {
				got = commandtest.Screen(got)
				want = step.terminal
			}
			if got != want {
				t.Fatalf("terminal %t, page %d: got %q, want %q", live, i, got, want)
			}
		}
	}
}

func TestLogPrinter_ABarDoesNotFloodAFile(t *testing.T) {
	for _, style := range []Style{{}, {Bare: true}, {JSON: true}} {
		var out bytes.Buffer
		term := commandtest.BufferedTerminal(&out, &out, false)
		p := NewPrinter(term, term.Out, term.Out, term.Err, style)
		for step := range 300 {
			if err := p.Print("sea", commandtest.UnfinishedPage(commandtest.StdoutLine(0, fmt.Sprintf("step %d of 300", step)))); err != nil {
				t.Fatal(err)
			}
		}
		if n := strings.Count(out.String(), "of 300"); n != 10 {
			t.Errorf("%+v: five minutes of updates printed the bar %d times, want 10:\n%s", style, n, &out)
		}
	}
}
