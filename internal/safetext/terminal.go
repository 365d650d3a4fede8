// Package safetext keeps terminals and spreadsheets from interpreting untrusted text.
package safetext

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// Escape replaces control characters other than tab and newline, bidirectional controls and
// Unicode line separators with \uXXXX, and invalid UTF-8 with U+FFFD. Encoded JSON keeps its value.
func Escape(s string) string {
	if utf8.ValidString(s) && !strings.ContainsFunc(s, needsEscape) {
		return s
	}
	var b strings.Builder
	for _, r := range s {
		if needsEscape(r) {
			fmt.Fprintf(&b, `\u%04x`, r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

func needsEscape(r rune) bool {
	if r <= unicode.MaxLatin1 {
		return unicode.IsControl(r) && r != '\n' && r != '\t'
	}
	return unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

var breaks = strings.NewReplacer("\n", " ", "\t", " ")

// Line is like Escape, and also turns tabs and newlines into spaces.
func Line(s string) string { return breaks.Replace(Escape(s)) }

// Writer applies Escape to a stream. It is safe for concurrent use.
type Writer struct {
	mu  sync.Mutex
	out io.Writer
	// partial is the start of a character that the next write completes.
	partial string
}

// NewWriter wraps out.
func NewWriter(out io.Writer) *Writer { return &Writer{out: out} }

// Unwrap returns the underlying writer if out is a *Writer, and otherwise out itself.
func Unwrap(out io.Writer) io.Writer {
	if w, ok := out.(*Writer); ok {
		return w.out
	}
	return out
}

// Write implements io.Writer.
func (w *Writer) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	text := w.partial + string(p)
	end := max(0, len(text)-utf8.UTFMax)
	for end < len(text) && utf8.FullRuneInString(text[end:]) {
		end++
	}
	w.partial = text[end:]
	if _, err := w.out.Write([]byte(Escape(text[:end]))); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Control writes the program's own control sequence, unescaped even if out is a Writer.
func Control(out io.Writer, sequence string) {
	if w, ok := out.(*Writer); ok {
		w.mu.Lock()
		defer w.mu.Unlock()
		out = w.out
	}
	_, _ = io.WriteString(out, sequence) // the next write reports a broken terminal
}
