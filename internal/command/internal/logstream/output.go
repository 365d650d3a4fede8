package logstream

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"golang.org/x/term"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/safetext"
)

// output is a terminal, file or pipe that receives log lines. It does its own escaping.
type output struct {
	writer io.Writer
	// live is set for a terminal. colors is set if that terminal may show colors.
	live, colors bool
	pipe         bool
	width        func() int
	// err is the first write error.
	err error

	// open is the source of the last printed line, if that line has no newline yet. pending is the part of the line's
	// text that the source's next line will repeat.
	open    *logSource
	pending string
}

func newOutput(t *terminal.Terminal, w io.Writer) *output {
	o := &output{writer: safetext.Unwrap(w), live: t.Live, width: t.Width}
	if file, isFile := o.writer.(*os.File); isFile { // t describes only its standard output
		o.live = terminal.File(file) != nil
		o.width = func() int {
			width, _, _ := term.GetSize(int(file.Fd())) // 0 if unknown
			return width
		}
		info, err := file.Stat()
		o.pipe = err == nil && info.Mode()&fs.ModeNamedPipe != 0
	}
	o.colors = o.live && t.Getenv("NO_COLOR") == ""
	return o
}

func (o *output) write(text string) {
	if o.err == nil && text != "" {
		_, o.err = io.WriteString(o.writer, text)
	}
}

// show writes a whole line to a terminal.
func (o *output) show(label, text string) {
	if o.colors {
		text = safetext.Colored(text)
	} else {
		text = display.CleanLines(text)
	}
	o.write(label + strings.ReplaceAll(text, "\n", " ") + "\n")
}

func (o *output) isOpen(source logSource) bool { return o.open != nil && *o.open == source }

// continues reports whether text is a longer version of the open line.
func (o *output) continues(source logSource, text string) bool {
	return o.isOpen(source) && strings.HasPrefix(text, o.pending)
}

// extend continues the open line with the part of text that it lacks. If text does not continue that line, extend
// starts a new one. Text that has a label is escaped.
func (o *output) extend(source logSource, label, text string) {
	added := text
	start := label
	if o.continues(source, text) {
		added = text[len(o.pending):]
		start = ""
	} else {
		o.endLine()
	}
	if label != "" {
		added = strings.ReplaceAll(display.CleanLines(added), "\n", " ")
	}
	o.write(start + added)
	o.open = &source
	o.pending = text
}

// commit marks the text of the open line as final. The source's next line is then appended to it, and is not expected
// to repeat it.
func (o *output) commit() { o.pending = "" }

// endLine ends the open line, if there is one.
func (o *output) endLine() {
	if o.open != nil {
		o.write("\n")
		o.open = nil
		o.pending = ""
	}
}

// maxLiveRows keeps a liveArea within a small terminal, because rows that have scrolled away cannot be erased.
const maxLiveRows = 10

// liveArea is the last rows of a terminal, which are redrawn in place.
type liveArea struct {
	screen *output
	rows   []string
}

// draw replaces the area's content with lines, which must have no control characters.
func (a *liveArea) draw(on *output, lines []string) {
	var rows []string
	if len(lines) > 0 {
		rows = layOutRows(lines, on.width()-1)
	}
	if slices.Equal(rows, a.rows) {
		return
	}
	a.erase()
	a.screen = on
	a.rows = rows
	if len(rows) > 0 {
		// With automatic wrapping off, a row of wide characters still takes one row.
		on.write("\x1b[?7l" + strings.Join(rows, "\n") + "\x1b[?7h")
	}
}

func (a *liveArea) erase() {
	if len(a.rows) > 0 {
		a.screen.write("\r\x1b[K" + strings.Repeat("\x1b[A\x1b[K", len(a.rows)-1))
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
		shown := display.Ellipsis(line, width*(maxLiveRows/len(lines)))
		for row := range slices.Chunk([]rune(shown), width) {
			rows = append(rows, string(row))
		}
	}
	return rows
}

func (p *Printer) outputFor(source logSource) *output {
	if source.kind == client.LogStdout {
		return p.stdout
	}
	return p.stderr
}
