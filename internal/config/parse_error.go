package config

import (
	"bytes"
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/hashicorp/hcl/v2"
)

const (
	// maxShownErrors is the maximum number of errors printed for one input.
	maxShownErrors = 20
	// maxShownLineBytes is the maximum number of bytes printed from a source line.
	maxShownLineBytes = 160
)

// ParseError reports malformed or invalid input. The CLI exits with 2 for it, and the API responds with 400. Its
// message is meant for people, and has several lines per diagnostic.
type ParseError struct {
	Diagnostics hcl.Diagnostics
	sources     map[string]*hcl.File
}

// Error formats each diagnostic with its file and line. It also quotes the offending text, unless the input may
// contain secrets.
func (e *ParseError) Error() string {
	var b strings.Builder
	quote := !e.mayHoldSecrets()
	for i, d := range e.Diagnostics {
		if i > 0 {
			b.WriteByte('\n')
		}
		if i == maxShownErrors {
			fmt.Fprintf(&b, "And %d more.\n", len(e.Diagnostics)-i)
			break
		}
		e.write(&b, d, quote)
	}
	return strings.TrimRight(b.String(), "\n")
}

// secretAttribute matches the names of attributes that hold secrets. It also matches misspellings, so that the error
// about a misspelled name does not quote the secret.
var secretAttribute = regexp.MustCompile(`(?i)secrets?[_-]?env|image[_-]?auth|password"?\s*[=:]`)

// mayHoldSecrets reports whether any source file may contain a secret. It searches the raw text, because input with
// syntax errors has no attributes to inspect.
func (e *ParseError) mayHoldSecrets() bool {
	for _, file := range e.sources {
		if file != nil && secretAttribute.Match(file.Bytes) {
			return true
		}
	}
	return false
}

// Field returns the attribute name of the first diagnostic that has one, or "".
func (e *ParseError) Field() string { return fieldOf(e.Diagnostics) }

func fieldOf(diags hcl.Diagnostics) string {
	for _, d := range diags {
		if field, ok := d.Extra.(attributeName); ok {
			return string(field)
		}
	}
	return ""
}

// attributeName is stored in a diagnostic's Extra field, to identify the attribute that it concerns.
type attributeName string

func (e *ParseError) write(b *strings.Builder, d *hcl.Diagnostic, quote bool) {
	if d.Subject == nil {
		fmt.Fprintf(b, "%s: %s\n", d.Summary, d.Detail)
		return
	}
	at := *d.Subject
	fmt.Fprintf(b, "%s:%d: %s%s\n", at.Filename, at.Start.Line, d.Summary, e.blockContext(at))
	if file := e.sources[at.Filename]; file != nil && quote {
		writeLine(b, file.Bytes, at)
	}
	if d.Detail != "" {
		fmt.Fprintf(b, "  %s\n", strings.ReplaceAll(d.Detail, "\n", "\n  "))
	}
}

// blockContext returns " (in BLOCK)" for the block that contains a range, or "" if that is unknown.
func (e *ParseError) blockContext(at hcl.Range) string {
	file := e.sources[at.Filename]
	if file == nil {
		return ""
	}
	nav, ok := file.Nav.(interface{ ContextString(offset int) string })
	if !ok {
		return ""
	}
	if s := nav.ContextString(at.Start.Byte); s != "" {
		return " (in " + s + ")"
	}
	return ""
}

// writeLine prints the line on which a range starts, with the range's part of
// it underlined.
func writeLine(b *strings.Builder, src []byte, at hcl.Range) {
	from := min(max(at.Start.Byte, 0), len(src))
	lineStart := bytes.LastIndexByte(src[:from], '\n') + 1
	lineEnd := len(src)
	if i := bytes.IndexByte(src[from:], '\n'); i >= 0 {
		lineEnd = from + i
	}
	to := min(max(at.End.Byte, from+1), max(lineEnd, from+1))
	if from-lineStart > maxShownLineBytes/2 {
		lineStart = from - maxShownLineBytes/2
	}
	lineEnd = min(lineEnd, lineStart+maxShownLineBytes)
	to = min(to, max(lineEnd, from+1))

	gutter := fmt.Sprintf("  %d | ", at.Start.Line)
	fmt.Fprintf(b, "%s%s\n", gutter, printable(src[lineStart:lineEnd]))
	marks := 1
	if to <= lineEnd {
		marks = max(1, utf8.RuneCount(src[from:to]))
	}
	indent := utf8.RuneCount(src[lineStart:from])
	fmt.Fprintf(b, "%s| %s%s\n", strings.Repeat(" ", len(gutter)-2), strings.Repeat(" ", indent), strings.Repeat("^", marks))
}

// printable replaces control characters, so that source text cannot control a terminal. It keeps the number of runes.
func printable(src []byte) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '\t':
			return ' '
		case r < ' ' || r == 0x7f || r >= 0x80 && r < 0xa0:
			return utf8.RuneError
		}
		return r
	}, string(src))
}

// newDiagnostic returns an error diagnostic. field may be empty.
func newDiagnostic(field string, at hcl.Range, summary, detail string) *hcl.Diagnostic {
	d := &hcl.Diagnostic{Severity: hcl.DiagError, Summary: summary, Detail: detail, Subject: &at}
	if field != "" {
		d.Extra = attributeName(field)
	}
	return d
}

// newParseError returns a *ParseError with the diagnostics in source order, or nil if none is an error.
func newParseError(diags hcl.Diagnostics, sources map[string]*hcl.File) error {
	if !diags.HasErrors() {
		return nil
	}
	slices.SortStableFunc(diags, func(a, b *hcl.Diagnostic) int {
		return cmp.Or(cmp.Compare(a.Subject.Filename, b.Subject.Filename), cmp.Compare(a.Subject.Start.Byte, b.Subject.Start.Byte))
	})
	return &ParseError{Diagnostics: diags, sources: sources}
}

// fileError returns a *ParseError without a source position, such as for a file that cannot be read.
func fileError(summary, format string, args ...any) error {
	return &ParseError{Diagnostics: hcl.Diagnostics{{
		Severity: hcl.DiagError, Summary: summary, Detail: fmt.Sprintf(format, args...),
	}}}
}
