package follow

import (
	"bytes"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
)

func TestFollower_ShowsOnlyNewTracebacks(t *testing.T) {
	var f Follower
	for _, c := range []struct {
		line  string
		shown bool
	}{
		{"/alloc/e2ba24a0-f454-1aa5-e68e-074efd0c7746/train.py, pid 71: KeyError", true},
		{"/alloc/6e3555e4-bb69-6be9-cfea-225bd06962aa/train.py, pid 802: KeyError", false},
		{"/alloc/6e3555e4-bb69-6be9-cfea-225bd06962aa/train.py, pid 802: OSError", true},
	} {
		if got := f.FormatFailure("sea", client.RankFailure{Traceback: []string{c.line, "====="}}); strings.Contains(got, c.line) != c.shown {
			t.Errorf("%v: got %s", c, got)
		}
	}
}

// programFollower follows a running gang as "gangd run" does.
func programFollower(g client.Gang, out, errOut *bytes.Buffer, live bool) *Follower {
	g.ID = "sea"
	g.State = client.Running
	f := New(commandtest.BufferedTerminal(errOut, errOut, live), nil, []client.Gang{g}, false)
	f.Program = commandtest.BufferedTerminal(out, errOut, live)
	f.SelectLogs([]client.Gang{g})
	f.logs = f.newLogPrinter()
	return f
}

func (f *Follower) showPages(t *testing.T, pages ...client.LogPage) {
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
		commandtest.UnfinishedPage(commandtest.StdoutLine(0, "a\t")),
		commandtest.FinishedPage(client.LogLine{Attempt: 1, Kind: client.LogStderr, Text: "warning"}, commandtest.StdoutLine(0, "a\tb\x1b[1m\a"), partial("long ")),
		commandtest.UnfinishedPage(commandtest.StdoutLine(0, "li")),
		commandtest.FinishedPage(commandtest.StdoutLine(0, "line"), partial("end"), client.LogLine{Attempt: 1, Kind: "failed", Text: "exited with code 3"}),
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
	f.showPages(t, commandtest.FinishedPage(commandtest.StdoutLine(0, "\x1b[31mred\x1b[2J\x1b]52;c\a")), commandtest.UnfinishedPage(commandtest.StdoutLine(0, "1%")))
	f.print("checkpoint saved")
	f.showPages(t, commandtest.UnfinishedPage(commandtest.StdoutLine(0, strings.Repeat(".", 30))))
	want := "\x1b[31mred\\u001b]52;c\\u0007\x1b[0m\ncheckpoint saved\n" + strings.Repeat(".", 29) + "\n."
	if got := commandtest.Screen(screen.String()); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
