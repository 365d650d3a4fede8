package trace

import (
	"bufio"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

var errLongLine = fmt.Errorf("the line is longer than %d bytes", MaxLineBytes)

// boundedReader limits a file and each record, because encoding/csv buffers a record of any size.
type boundedReader struct {
	in                                io.Reader
	totalBytes, recordBytes, maxBytes int64
}

func (b *boundedReader) Read(p []byte) (int, error) {
	switch {
	case b.totalBytes > b.maxBytes:
		return 0, fmt.Errorf("the trace is larger than %d MiB: use -head or raise -max-jobs", b.maxBytes>>20)
	case b.recordBytes > 2*MaxLineBytes: // twice the limit, because the buffered reader reads ahead
		return 0, errLongLine
	}
	n, err := b.in.Read(p)
	b.totalBytes += int64(n)
	b.recordBytes += int64(n)
	return n, err
}

// rows iterates over the records that follow the header.
type rows struct {
	format
	file  string
	input *boundedReader
	// Exactly one of csv and plain is set. plain reads sacct output, and csv reads all other formats.
	csv   *csv.Reader
	plain *bufio.Reader
	line  int
	row   []string
	// unaligned means that the cells of row could not be matched with the columns.
	unaligned bool
}

func newRows(file string, in io.Reader, f format, maxBytes int64) *rows {
	r := &rows{format: f, file: file, input: &boundedReader{in: in, maxBytes: maxBytes}, line: f.lines}
	if f.isSacct() {
		r.plain = bufio.NewReader(r.input)
		return r
	}
	r.csv = newCSV(r.input, f.separator)
	if f.swf {
		r.csv.LazyQuotes = true // SWF comments may contain unbalanced quotes
	}
	return r
}

// next advances to the next row that is not empty, or returns io.EOF.
func (r *rows) next() error {
	for {
		if err := r.read(); err != nil || countFilled(r.row) > 0 {
			return err
		}
	}
}

func (r *rows) read() (err error) {
	r.input.recordBytes = 0
	if r.plain != nil {
		return r.readSacct()
	}
	before := r.csv.InputOffset()
	r.row, err = r.csv.Read()
	if err != nil {
		return r.withPosition(err)
	}
	line, _ := r.csv.FieldPos(0)
	r.line = r.lines + line
	switch {
	case r.csv.InputOffset()-before > MaxLineBytes:
		return r.rowError("%v", errLongLine)
	case r.csv.LazyQuotes && slices.ContainsFunc(r.row, func(s string) bool { return strings.Contains(s, "\n") }):
		return r.rowError("a quote is not closed on this line")
	case r.swf:
		r.row = swfFields(r.row[0])
	}
	return nil
}

// readSacct reads one line, or several if free text contains line breaks.
func (r *rows) readSacct() error {
	var record strings.Builder
	for column, more := 0, true; more; {
		line, err := r.plain.ReadString('\n')
		if err != nil && (line == "" && record.Len() == 0 || !errors.Is(err, io.EOF)) {
			return r.withPosition(err)
		}
		record.WriteString(line)
		r.line++
		if record.Len() > MaxLineBytes {
			return r.rowError("%v", errLongLine)
		}
		column += strings.Count(line, "|")
		more = err == nil && column > 0 && r.continuesOnNextLine(column)
	}
	row, aligned := r.splitSacct(strings.TrimRight(record.String(), "\r\n"))
	r.row = row
	r.unaligned = !aligned
	return nil
}

// withPosition converts a read error to an *Error. It returns io.EOF unchanged.
func (r *rows) withPosition(err error) error {
	var parseErr *csv.ParseError
	switch {
	case errors.Is(err, io.EOF):
		return err
	case errors.As(err, &parseErr):
		return &Error{File: r.file, Line: r.lines + parseErr.Line, Column: parseErr.Column, Problem: "invalid CSV: " + parseErr.Err.Error()}
	}
	return &Error{File: r.file, Line: r.line + 1, Problem: err.Error()}
}

// swfFields splits an SWF record, in which -1 marks a missing value.
func swfFields(line string) []string {
	line, _, _ = strings.Cut(line, ";")
	fields := strings.Fields(line)
	for i, f := range fields {
		if whole, _, _ := strings.Cut(f, "."); whole == "-1" {
			fields[i] = ""
		}
	}
	if len(fields) == len(swfTitles) && fields[swfProcessors] == "" {
		fields[swfProcessors] = fields[swfRequestedProcessors]
	}
	return fields
}

// countFilled counts the cells that are not blank.
func countFilled(cells []string) (n int) {
	for _, c := range cells {
		if strings.TrimSpace(c) != "" {
			n++
		}
	}
	return n
}

// text returns a cell of the current row, or "" if there is no such column.
func (r *rows) text(column string) string {
	if i, ok := r.index[column]; ok && i < len(r.row) {
		return strings.TrimSpace(decode(r.row[i]))
	}
	return ""
}

// rowError returns an error about the current row.
func (r *rows) rowError(problem string, args ...any) error {
	return &Error{File: r.file, Line: r.line, Problem: fmt.Sprintf(problem, args...)}
}

// cellError returns an error about a cell of the current row.
func (r *rows) cellError(column, problem string, args ...any) error {
	i := r.index[column]
	e := &Error{File: r.file, Line: r.line, Column: 1, Field: r.titles[i], Text: r.text(column), Problem: fmt.Sprintf(problem, args...)}
	switch {
	case r.swf || i >= len(r.row):
	case r.plain != nil:
		e.Column += i + len(strings.Join(r.row[:i], ""))
	default:
		_, e.Column = r.csv.FieldPos(i)
	}
	return e
}
