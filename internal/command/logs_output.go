package command

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"golang.org/x/term"

	"github.com/gangd/gangd/internal/safetext"
)

// logOutput is a terminal, file or pipe that gets log lines. It escapes them itself.
type logOutput struct {
	to io.Writer
	// live is set for a terminal, and colors if it may show them.
	live, colors bool
	pipe         bool
	width        func() int
	// err is the first error of a write.
	err error

	// open is the source of the last line, if that has no newline yet. pending is the part of its text
	// that the source's next line will repeat.
	open    *logSource
	pending string
}

func newLogOutput(t *terminal, w io.Writer) *logOutput {
	o := &logOutput{to: safetext.Unwrap(w), live: t.live, width: t.width}
	if file, is := o.to.(*os.File); is { // t describes only its standard output
		o.live = terminalFile(file) != nil
		o.width = func() int {
			width, _, _ := term.GetSize(int(file.Fd())) // 0 if unknown
			return width
		}
		info, err := file.Stat()
		o.pipe = err == nil && info.Mode()&fs.ModeNamedPipe != 0
	}
	o.colors = o.live && t.getenv("NO_COLOR") == ""
	return o
}

func (o *logOutput) write(text string) {
	if o.err == nil && text != "" {
		_, o.err = io.WriteString(o.to, text)
	}
}

// show writes a whole line to a terminal.
func (o *logOutput) show(label, text string) {
	if o.colors {
		text = safetext.Colored(text)
	} else {
		text = cleanLines(text)
	}
	o.write(label + strings.ReplaceAll(text, "\n", " ") + "\n")
}

func (o *logOutput) isOpen(source logSource) bool { return o.open != nil && *o.open == source }

// continues reports whether text is a longer version of the open line.
func (o *logOutput) continues(source logSource, text string) bool {
	return o.isOpen(source) && strings.HasPrefix(text, o.pending)
}

// extend writes what text adds to the open line, or else begins a new line. Only text without a label is written unescaped.
func (o *logOutput) extend(source logSource, label, text string) {
	added, start := text, label
	if o.continues(source, text) {
		added, start = text[len(o.pending):], ""
	} else {
		o.endLine()
	}
	if label != "" {
		added = strings.ReplaceAll(cleanLines(added), "\n", " ")
	}
	o.write(start + added)
	o.open, o.pending = &source, text
}

// commit makes the source's next line continue the open one.
func (o *logOutput) commit() { o.pending = "" }

// endLine ends the open line, if there is one.
func (o *logOutput) endLine() {
	if o.open != nil {
		o.write("\n")
		o.open, o.pending = nil, ""
	}
}

// maxLiveRows keeps a liveArea within a small terminal, because rows that have scrolled away cannot be erased.
const maxLiveRows = 10

// liveArea is the last rows of a terminal, which are redrawn in place.
type liveArea struct {
	on   *logOutput
	rows []string
}

// draw replaces the area's content with lines, which must have no control characters.
func (a *liveArea) draw(on *logOutput, lines []string) {
	var rows []string
	if len(lines) > 0 {
		rows = layOutRows(lines, on.width()-1)
	}
	if slices.Equal(rows, a.rows) {
		return
	}
	a.erase()
	a.on, a.rows = on, rows
	if len(rows) > 0 {
		// With automatic wrapping off, a row of wide characters still takes one row.
		on.write("\x1b[?7l" + strings.Join(rows, "\n") + "\x1b[?7h")
	}
}

func (a *liveArea) erase() {
	if len(a.rows) > 0 {
		a.on.write("\r\x1b[K" + strings.Repeat("\x1b[A\x1b[K", len(a.rows)-1))
		a.rows = nil
	}
}

// layOutRows wraps lines at width, if that is positive, and cuts them to maxLiveRows in all.
func layOutRows(lines []string, width int) []string {
	if len(lines) > maxLiveRows {
		more := fmt.Sprintf("and %d more unfinished lines", len(lines)-maxLiveRows+1)
		lines = append(slices.Clone(lines[:maxLiveRows-1]), more)
	}
	if width <= 0 {
		return lines
	}
	var rows []string
	for _, line := range lines {
		shown := ellipsis(line, width*(maxLiveRows/len(lines)))
		for row := range slices.Chunk([]rune(shown), width) {
			rows = append(rows, string(row))
		}
	}
	return rows
}
