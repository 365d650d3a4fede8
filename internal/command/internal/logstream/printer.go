package logstream

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/safetext"
)

// unfinishedInterval is how often the state of a progress bar is written to a file or pipe.
const unfinishedInterval = 30 * time.Second

// Style configures how a Printer labels lines.
type Style struct {
	// Gangs adds the gang's ID, and Bare omits the rank. With only Bare, files and pipes get the program's exact text.
	Gangs, Bare bool
	Timestamps  bool
	// Attempts prints a heading at each restart.
	Attempts bool
	JSON     bool
}

// Printer prints pages of logs. On a terminal, unfinished lines are redrawn below the finished ones. Elsewhere they
// are written as they grow, and a line that is overwritten or interrupted is repeated at most once per unfinishedInterval.
//
// The zero value prints nothing, and must not be given a page.
type Printer struct {
	style Style
	now   func() time.Time
	// stdout receives the ranks' standard output. stderr receives their standard error, and gangd's notices about
	// them. headings receives the headings that announce restarts. Fields that write to the same file hold the same
	// pointer.
	stdout, stderr, headings *output
	area                     liveArea

	attempts   map[string]int
	unfinished map[logSource]*unfinishedLine
	// Printed is set once a line has been printed.
	Printed bool
	// incompleteGang is the ID of the first gang whose log lacked lines.
	incompleteGang string
}

// logSource identifies one output stream of one rank.
type logSource struct {
	gang string
	rank int
	kind string
}

type unfinishedLine struct {
	client.LogLine
	// written is the text that was last written to a file or pipe, and writtenAt is when that line was started.
	written   string
	writtenAt time.Time
}

// NewPrinter returns a Printer that writes the ranks' stdout, their stderr, and the headings for restarts to the given
// writers.
func NewPrinter(t *terminal.Terminal, stdout, stderr, headings io.Writer, style Style) Printer {
	var outputs []*output
	outputFor := func(w io.Writer) *output {
		for _, o := range outputs {
			if sameDestination(o.writer, w) {
				return o
			}
		}
		outputs = append(outputs, newOutput(t, w))
		return outputs[len(outputs)-1]
	}
	return Printer{
		style: style, now: t.Now, stdout: outputFor(stdout), stderr: outputFor(stderr), headings: outputFor(headings),
		attempts: make(map[string]int), unfinished: make(map[logSource]*unfinishedLine),
	}
}

func sameDestination(a, b io.Writer) bool {
	a = safetext.Unwrap(a)
	b = safetext.Unwrap(b)
	fileA, isFileA := a.(*os.File)
	fileB, isFileB := b.(*os.File)
	if !isFileA || !isFileB {
		return a == b
	}
	infoA, errA := fileA.Stat()
	infoB, errB := fileB.Stat()
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

// Print prints the next page of a gang's log. Call Draw afterwards.
func (p *Printer) Print(gang string, page client.LogPage) error {
	for _, line := range page.Lines {
		p.enterAttempt(gang, line.Attempt)
		p.printLine(logSource{gang, line.Rank, line.Kind}, line, false)
	}
	for _, line := range page.Unfinished {
		p.enterAttempt(gang, line.Attempt)
		p.update(logSource{gang, line.Rank, line.Kind}, line)
	}
	if page.LinesMissing {
		p.incompleteGang = cmp.Or(p.incompleteGang, gang)
	}
	if page.Complete {
		p.flushUnfinished(gang)
	}
	return p.err()
}

// Finish prints the lines that are still unfinished.
func (p *Printer) Finish() error {
	for _, gang := range slices.Sorted(maps.Keys(p.attempts)) {
		p.flushUnfinished(gang)
	}
	return p.err()
}

func (p *Printer) err() error { return cmp.Or(p.stdout.err, p.stderr.err) }

// MissingLines returns an error if a log lacked lines.
func (p *Printer) MissingLines() error {
	if p.incompleteGang == "" {
		return nil
	}
	return fmt.Errorf(`the output is incomplete: lines of %s are missing, as the "dropped" notices explain`, p.incompleteGang)
}

func (p *Printer) enterAttempt(gang string, attempt int) {
	if p.attempts[gang] == attempt {
		return
	}
	p.flushUnfinished(gang)
	if p.attempts[gang] != 0 {
		p.stdout.endLine()
	}
	p.attempts[gang] = attempt
	if attempt > 1 && p.style.Attempts {
		p.area.erase()
		p.headings.endLine()
		p.headings.write(fmt.Sprintf("==> %sattempt %d\n", p.gangLabel(gang), attempt))
	}
}

// flushUnfinished prints a gang's unfinished lines as they are, because they will never be finished.
func (p *Printer) flushUnfinished(gang string) {
	for _, source := range p.unfinishedSources() {
		if source.gang != gang {
			continue
		}
		line := p.unfinished[source]
		if isBlank(line.Text) || line.Text == line.written && !p.outputFor(source).isOpen(source) {
			delete(p.unfinished, source)
			continue
		}
		p.printLine(source, line.LogLine, true)
	}
}

func (p *Printer) unfinishedSources() []logSource {
	return slices.SortedFunc(maps.Keys(p.unfinished), func(a, b logSource) int {
		return cmp.Or(cmp.Compare(a.gang, b.gang), cmp.Compare(a.rank, b.rank), cmp.Compare(a.kind, b.kind))
	})
}

func isBlank(text string) bool { return strings.TrimSpace(display.Clean(text)) == "" }

// printLine prints a line permanently, in place of its source's unfinished line.
func (p *Printer) printLine(source logSource, line client.LogLine, unfinished bool) {
	delete(p.unfinished, source)
	p.Printed = true
	p.area.erase()
	out := p.outputFor(source)
	label := p.label(source, line)
	switch {
	case p.style.JSON:
		p.printJSON(source, line, unfinished)
	case out.live:
		out.show(label, line.Text)
	case label == "" && line.Partial:
		out.extend(source, label, line.Text)
		out.commit()
	default:
		out.extend(source, label, line.Text)
		out.endLine()
	}
}

// update records the current text of an unfinished line, and writes it to a file or pipe if that is due.
func (p *Printer) update(source logSource, line client.LogLine) {
	u := p.unfinished[source]
	if u == nil {
		u = new(unfinishedLine)
		p.unfinished[source] = u
	}
	u.LogLine = line
	out := p.outputFor(source)
	if out.live && !p.style.JSON || line.Text == u.written || isBlank(line.Text) {
		return
	}
	if !out.continues(source, line.Text) {
		if p.now().Sub(u.writtenAt) < unfinishedInterval {
			return
		}
		u.writtenAt = p.now()
	}
	u.written = line.Text
	p.Printed = true
	if p.style.JSON {
		p.printJSON(source, line, true)
	} else {
		out.extend(source, p.label(source, line), line.Text)
	}
}

func (p *Printer) printJSON(source logSource, line client.LogLine, unfinished bool) {
	record := struct {
		Gang string `json:"gang,omitempty"`
		client.LogLine
		Unfinished bool `json:"unfinished,omitempty"`
	}{LogLine: line, Unfinished: unfinished}
	if p.style.Gangs {
		record.Gang = source.gang
	}
	encoded, _ := json.Marshal(record) // strings and numbers always encode
	p.stdout.write(safetext.Escape(string(encoded)) + "\n")
}

func (p *Printer) gangLabel(gang string) string {
	if p.style.Gangs {
		return display.Clean(gang) + " "
	}
	return ""
}

func (p *Printer) label(source logSource, line client.LogLine) string {
	label := p.gangLabel(source.gang)
	if p.style.Timestamps {
		label = display.UnixMilli(line.Time).Format("2006-01-02T15:04:05.000Z07:00 ") + label
	}
	switch {
	case line.Kind != client.LogStdout && line.Kind != client.LogStderr:
		return label + fmt.Sprintf("gangd  | rank %d %s: ", line.Rank, display.Clean(line.Kind))
	case !p.style.Bare:
		return label + fmt.Sprintf("rank %d | ", line.Rank)
	case label != "":
		return label + "| "
	}
	return ""
}

// Draw shows the unfinished lines on a terminal. It reports whether the last line of the screen belongs to the program.
func (p *Printer) Draw() bool {
	if p.stdout == nil || p.style.JSON {
		return false
	}
	var screen *output
	var lines []string
	for _, source := range p.unfinishedSources() {
		out := p.outputFor(source)
		line := p.unfinished[source]
		if out.live && !isBlank(line.Text) {
			screen = out
			lines = append(lines, p.label(source, line.LogLine)+display.Clean(line.Text))
		}
	}
	p.area.draw(screen, lines)
	// A pipe may lead to the same screen, as with "| tee".
	piped := p.Printed && p.stdout != p.stderr && p.stdout.pipe
	return len(lines) > 0 || piped
}

// Interrupt erases or ends the unfinished lines, so that the caller can print its own line to standard error.
func (p *Printer) Interrupt() {
	p.area.erase()
	if p.stderr != nil {
		p.stderr.endLine()
	}
}
