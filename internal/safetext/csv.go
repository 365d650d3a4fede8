package safetext

import (
	"encoding/csv"
	"io"
	"regexp"
)

// Cell is a CSV field: Text or Value.
type Cell interface{ field() string }

// Text is a cell that a spreadsheet must show as written. It is prefixed with an apostrophe if necessary.
type Text string

// Value is a number or a date that the program has formatted.
type Value string

var (
	// convertible matches what could be read as a formula, number, date or boolean.
	convertible = regexp.MustCompile(`(?i)^(\PL|(true|false)$|(jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]{0,6}[-./ ]?\d)`)
	// In many locales, a semicolon starts a new cell.
	afterSemicolon = regexp.MustCompile(`;([\s"]*[-=+@])`)
)

func (v Value) field() string { return string(v) }

func (t Text) field() string {
	s := afterSemicolon.ReplaceAllString(Line(string(t)), ";'$1")
	if convertible.MatchString(s) {
		return "'" + s
	}
	return s
}

// Unquote removes the apostrophe that Text adds.
func Unquote(field string) string {
	if field != "" && field[0] == '\'' && convertible.MatchString(field[1:]) {
		return field[1:]
	}
	return field
}

// CSVWriter writes CSV that is safe to open in a spreadsheet.
type CSVWriter struct{ out *csv.Writer }

// NewCSVWriter returns a writer that has buffered the header row.
func NewCSVWriter(out io.Writer, header ...string) *CSVWriter {
	w := &CSVWriter{csv.NewWriter(out)}
	_ = w.out.Write(header) // Flush reports the error
	return w
}

// Write buffers a row. After an error, Flush fails too.
func (w *CSVWriter) Write(cells ...Cell) error {
	fields := make([]string, len(cells))
	for i, c := range cells {
		fields[i] = c.field()
	}
	return w.out.Write(fields)
}

// Flush writes the buffered rows.
func (w *CSVWriter) Flush() error {
	w.out.Flush()
	return w.out.Error()
}
