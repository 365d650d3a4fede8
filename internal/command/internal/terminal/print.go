package terminal

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/safetext"
)

// FutureTime formats an API timestamp with the time that remains until then. It returns "" for 0.
func (t *Terminal) FutureTime(at int64) string {
	if at == 0 {
		return ""
	}
	remaining := display.UnixMilli(at).Sub(t.Now())
	if remaining <= 0 {
		return "now"
	}
	layout := time.TimeOnly
	if remaining >= 24*time.Hour {
		layout = time.DateTime
	}
	return fmt.Sprintf("in %s, at %s UTC", display.Duration(remaining), display.UnixMilli(at).UTC().Format(layout))
}

// Warn prints a warning of one line to standard error.
func (t *Terminal) Warn(format string, args ...any) {
	fmt.Fprintln(t.Err, "Warning:", display.Clean(fmt.Sprintf(format, args...)))
}

// EraseLine returns the cursor to the start of an empty line.
func (t *Terminal) EraseLine() { safetext.Control(t.Out, "\r\x1b[K") }

// Fit truncates each line to the terminal's width. Text for a file or pipe is not truncated.
func (t *Terminal) Fit(text string) string {
	if !t.Live {
		return text
	}
	lines := strings.Split(text, "\n")
	for i := range lines {
		lines[i] = display.Ellipsis(lines[i], t.Width())
	}
	return strings.Join(lines, "\n")
}

// Section prints an empty line, a title and text. It prints nothing if text is empty.
func (t *Terminal) Section(title, text string) {
	if text == "" {
		return
	}
	style := func(sequence string) {
		if t.Bold {
			safetext.Control(t.Out, sequence)
		}
	}
	fmt.Fprintln(t.Out)
	style("\x1b[1m")
	fmt.Fprint(t.Out, display.Clean(title))
	style("\x1b[0m")
	fmt.Fprintf(t.Out, "\n%s\n", text)
}

// PrintJSON prints a value as indented JSON, and returns the exit code.
func (t *Terminal) PrintJSON(value any) int {
	e := json.NewEncoder(t.Out)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	if err := e.Encode(value); err != nil {
		fmt.Fprintf(t.Err, "Error: print JSON: %v\n", err)
		return exit.Refused
	}
	return exit.OK
}

// PastTime formats an API timestamp with its age. It returns "" for 0.
func (t *Terminal) PastTime(unixMilli int64) string {
	if unixMilli == 0 {
		return ""
	}
	at := display.UnixMilli(unixMilli)
	return fmt.Sprintf("%s (%s ago)", at.Format("2006-01-02 15:04:05 UTC"), display.Duration(t.Now().Sub(at)))
}
