package commandtest

import (
	"bytes"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/safetext"
)

// BufferedTerminal returns a terminal that writes to buffers. Its clock advances by a second whenever it is read.
func BufferedTerminal(out, errOut *bytes.Buffer, live bool) *terminal.Terminal {
	now := Now
	return &terminal.Terminal{
		Out: safetext.NewWriter(out), Err: safetext.NewWriter(errOut), Live: live, Getenv: AddressOnly(""),
		Width: func() int { return 30 },
		Now: func() time.Time {
			now = now.Add(time.Second)
			return now
		},
	}
}

// Screen returns what a terminal shows after the output.
func Screen(output string) string {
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

// StdoutLine returns a line of a rank's stdout in the first attempt.
func StdoutLine(rank int, text string) client.LogLine {
	return client.LogLine{Attempt: 1, Rank: rank, Kind: client.LogStdout, Text: text}
}

// FinishedPage returns a page of complete lines.
func FinishedPage(lines ...client.LogLine) client.LogPage { return client.LogPage{Lines: lines} }

// UnfinishedPage returns a page of lines that have no newline yet.
func UnfinishedPage(lines ...client.LogLine) client.LogPage {
	for i := range lines {
		lines[i].Partial = true
	}
	return client.LogPage{Unfinished: lines}
}
