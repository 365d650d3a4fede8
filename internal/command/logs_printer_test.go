package command

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/safetext"
)

// bufferedTerminal has a clock that advances by a second whenever it is read.
func bufferedTerminal(out, errOut *bytes.Buffer, live bool) *terminal {
	now := clock
	return &terminal{
		out: safetext.NewWriter(out), err: safetext.NewWriter(errOut), live: live, getenv: addressOnly(""),
		width: func() int { return 30 },
		now: func() time.Time {
			now = now.Add(time.Second)
			return now
		},
	}
}

// screenOf returns what a terminal shows after the output.
func screenOf(output string) string {
	output = strings.NewReplacer("\x1b[?7l", "", "\x1b[?7h", "", "\x1b[A", "\v", "\x1b[K", "\f", "\r", "").Replace(output)
	rows := []string{""}
	for _, r := range output {
		switch r {
		case '\n':
			rows = append(rows, "")
		case '\v':
			rows = rows[:len(rows)-1]
		case '\f':
			rows[len(rows)-1] = ""
		default:
			rows[len(rows)-1] += string(r)
		}
	}
	return strings.Join(rows, "\n")
}

func stdoutLine(rank int, text string) client.LogLine {
	return client.LogLine{Attempt: 1, Rank: rank, Kind: client.LogStdout, Text: text}
}

func finishedPage(lines ...client.LogLine) client.LogPage { return client.LogPage{Lines: lines} }

func unfinishedPage(lines ...client.LogLine) client.LogPage {
	for i := range lines {
		lines[i].Partial = true
	}
	return client.LogPage{Unfinished: lines}
}

func TestLogPrinter_UnfinishedLines(t *testing.T) {
	steps := []struct {
		page           client.LogPage
		terminal, file string
	}{
		{unfinishedPage(stdoutLine(0, "load.")), "rank 0 | load.", "rank 0 | load."},
		{unfinishedPage(stdoutLine(0, "load..")), "rank 0 | load..", "rank 0 | load.."},
		{finishedPage(stdoutLine(0, "load.. ok")), "rank 0 | load.. ok\n", "rank 0 | load.. ok\n"},
		{unfinishedPage(stdoutLine(0, "1%"), stdoutLine(1, "2%")), "rank 0 | load.. ok\nrank 0 | 1%\nrank 1 | 2%", "rank 0 | load.. ok\nrank 0 | 1%\nrank 1 | 2%"},
		{unfinishedPage(stdoutLine(0, "5%")), "rank 0 | load.. ok\nrank 0 | 5%\nrank 1 | 2%", "rank 0 | load.. ok\nrank 0 | 1%\nrank 1 | 2%"},
		{finishedPage(stdoutLine(1, "100%")), "rank 0 | load.. ok\nrank 1 | 100%\nrank 0 | 5%", "rank 0 | load.. ok\nrank 0 | 1%\nrank 1 | 2%\nrank 1 | 100%\n"},
		{client.LogPage{Complete: true}, "rank 0 | load.. ok\nrank 1 | 100%\nrank 0 | 5%\n", "rank 0 | load.. ok\nrank 0 | 1%\nrank 1 | 2%\nrank 1 | 100%\nrank 0 | 5%\n"},
	}
	for _, live := range []bool{true, false} {
		var out bytes.Buffer
		term := bufferedTerminal(&out, &out, live)
		p := newLogPrinter(term, term.out, term.out, term.err, logStyle{})
		for i, step := range steps {
			if err := p.print("sea", step.page); err != nil {
				t.Fatal(err)
			}
			p.draw()
			got, want := out.String(), step.file
			if live {
				got, want = screenOf(got), step.terminal
			}
			if got != want {
				t.Fatalf("terminal %t, page %d: got %q, want %q", live, i, got, want)
			}
		}
	}
}

func TestLogPrinter_ABarDoesNotFloodAFile(t *testing.T) {
	for _, style := range []logStyle{{}, {bare: true}, {asJSON: true}} {
		var out bytes.Buffer
		term := bufferedTerminal(&out, &out, false)
		p := newLogPrinter(term, term.out, term.out, term.err, style)
		for step := range 300 {
			if err := p.print("sea", unfinishedPage(stdoutLine(0, fmt.Sprintf("step %d of 300", step)))); err != nil {
				t.Fatal(err)
			}
		}
		if n := strings.Count(out.String(), "of 300"); n != 10 {
			t.Errorf("%+v: five minutes gave %d states, want 10:\n%s", style, n, &out)
		}
	}
}

// programFollower follows a running gang as "gangd run" does.
func programFollower(g client.Gang, out, errOut *bytes.Buffer, live bool) *follower {
	g.ID, g.State = "sea", client.Running
	f := newFollower(bufferedTerminal(errOut, errOut, live), nil, []client.Gang{g}, false)
	f.program = bufferedTerminal(out, errOut, live)
	f.selectLogs([]client.Gang{g})
	f.logs = f.newLogPrinter()
	return f
}

func (f *follower) showPages(t *testing.T, pages ...client.LogPage) {
	for _, page := range pages {
		if err := f.printPage("sea", page); err != nil {
			t.Fatal(err)
		}
		f.draw()
	}
}

func TestFollower_ProgramOutput(t *testing.T) {
	partial := func(text string) client.LogLine {
		return client.LogLine{Attempt: 1, Kind: client.LogStdout, Text: text, Partial: true}
	}
	pages := []client.LogPage{
		unfinishedPage(stdoutLine(0, "a\t")),
		finishedPage(client.LogLine{Attempt: 1, Kind: client.LogStderr, Text: "warning"}, stdoutLine(0, "a\tb\x1b[1m\a"), partial("long ")),
		unfinishedPage(stdoutLine(0, "li")),
		finishedPage(stdoutLine(0, "line"), partial("end"), client.LogLine{Attempt: 1, Kind: "failed", Text: "exited with code 3"}),
	}
	const exact = "a\tb\x1b[1m\a\nlong line\nend"
	perNode := &client.Spec{Overrides: &client.Overrides{Processes: "node"}}
	for name, c := range map[string]struct {
		gang        client.Gang
		out, errOut string
	}{
		"one GPU":  {client.Gang{GPUs: 1, PerNode: 1}, exact, "warning\n"},
		"one node": {client.Gang{GPUs: 8, PerNode: 8, Spec: perNode}, exact, "warning\n"},
		"two nodes": {
			client.Gang{GPUs: 16, PerNode: 8, Spec: perNode},
			"rank 0 | a\tb\\u0007\nrank 0 | long \nrank 0 | line\nrank 0 | end\n", "rank 0 | warning\n",
		},
	} {
		var out, errOut bytes.Buffer
		f := programFollower(c.gang, &out, &errOut, false)
		f.showPages(t, pages...)
		f.finishLogs()
		if out.String() != c.out || errOut.String() != c.errOut {
			t.Errorf("%s: got %q and %q, want %q and %q", name, &out, &errOut, c.out, c.errOut)
		}
	}
}

func TestFollower_SharesATerminalWithAProgressBar(t *testing.T) {
	var screen bytes.Buffer
	f := programFollower(client.Gang{GPUs: 1}, &screen, &screen, true)
	f.draw()
	f.showPages(t, finishedPage(stdoutLine(0, "\x1b[31mred\x1b[2J\x1b]52;c\a")), unfinishedPage(stdoutLine(0, "1%")))
	f.print("checkpoint saved")
	f.showPages(t, unfinishedPage(stdoutLine(0, strings.Repeat(".", 30))))
	want := "\x1b[31mred\\u001b]52;c\\u0007\x1b[0m\ncheckpoint saved\n" + strings.Repeat(".", 29) + "\n."
	if got := screenOf(screen.String()); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
