package trace

import (
	"bufio"
	"compress/gzip"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/textfile"
)

const (
	// headBytes is how much of a file is examined to detect its format and locale.
	headBytes = 256 << 10
	// maxPreambleLines is how many lines may precede the header.
	maxPreambleLines = 500
	separators       = ",;\t|"
)

// swfTitles names the 18 fields of the Standard Workload Format (SWF), version 2.
var swfTitles = strings.Fields(`job submit_time wait_time run_time processors cpu_time memory requested_processors
	requested_time requested_memory status user group executable queue partition preceding_job think_time`)

// These are indexes into swfTitles.
const (
	swfProcessors          = 4
	swfRequestedProcessors = 7
	swfStatus              = 10
)

// format describes the layout of a trace file.
type format struct {
	*header
	separator rune
	swf       bool
	// offset and lines are the bytes and lines before the first data row.
	offset, lines int
}

// openText decompresses and decodes a file. It also returns the first headBytes of the text as head, without consuming them.
func openText(file string, in io.Reader) (text *bufio.Reader, head string, err error) {
	raw := bufio.NewReader(in)
	in = raw
	switch magic, _ := raw.Peek(4); {
	case strings.HasPrefix(string(magic), "\x1f\x8b"):
		in, err = gzip.NewReader(raw)
		if err != nil {
			return nil, "", &Error{File: file, Line: 1, Problem: err.Error()}
		}
	case string(magic) == "PK\x03\x04", string(magic) == "\xd0\xcf\x11\xe0":
		return nil, "", &Error{File: file, Line: 1, Problem: "the file is a workbook or a ZIP archive: save it as CSV"}
	}
	text = bufio.NewReaderSize(textfile.NewReader(in), headBytes)
	peeked, err := text.Peek(headBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, "", &Error{File: file, Line: 1, Problem: err.Error()}
	}
	head = string(peeked)
	if before, _, found := strings.Cut(head, "\x00"); found {
		return nil, "", &Error{File: file, Line: 1 + strings.Count(before, "\n"), Problem: "the file is binary, or UTF-16 without a byte-order mark: save it as CSV in UTF-8"}
	}
	return text, head, nil
}

// detectFormat finds the first line that is a header or an SWF record. If there is none, the error describes the line
// that looked most like a header.
func detectFormat(file, head string, mapped map[string]string) (format, error) {
	var f format
	closest := &Error{File: file, Line: 1, Problem: "the trace is empty: it needs a header with at least the columns " + strings.Join(requiredColumns, ", ")}
	bestScore := []int{0, 0}
	for line := range strings.Lines(head) {
		if len(line) > MaxLineBytes {
			return f, &Error{File: file, Line: f.lines + 1, Problem: errLongLine.Error()}
		}
		if isSWF(line) && (bestScore[0] == 0 || strings.HasPrefix(head, ";")) {
			return f.asSWF(file, mapped)
		}
		for _, separator := range separators {
			// The header is read from head, because a quoted title can span lines.
			c := newCSV(strings.NewReader(head[f.offset:min(len(head), f.offset+len(line)+1024)]), separator)
			titles, err := c.Read()
			if err != nil || line == "\n" {
				continue
			}
			h, err := newHeader(titles, mapped)
			if err == nil {
				end := f.offset + int(c.InputOffset())
				return format{header: h, separator: separator, offset: end, lines: strings.Count(head[:end], "\n")}, nil
			}
			if score := []int{len(h.index), len(titles)}; slices.Compare(score, bestScore) > 0 {
				bestScore = score
				closest.Line = f.lines + 1
				closest.Problem = err.Error()
			}
		}
		if _, err := newHeader(strings.Fields(line), mapped); err == nil {
			bestScore = []int{len(Columns())}
			closest.Line = f.lines + 1
			closest.Problem = "columns are separated by spaces: use commas, semicolons, tabs or | (sacct -P)"
		}
		f.offset += len(line)
		f.lines++
		if f.lines > maxPreambleLines {
			break
		}
	}
	if first, _, _ := strings.Cut(strings.TrimSpace(head), "\n"); bestScore[0] < len(requiredColumns) && sacctRecord.MatchString(first) {
		closest.Line = 1
		closest.Problem = "this looks like sacct output without its header: omit -n (--noheader), as in " + sacctCommand
	}
	return f, closest
}

func isSWF(line string) bool {
	fields := strings.Fields(line)
	return len(fields) == len(swfTitles) && !slices.ContainsFunc(fields, func(field string) bool {
		_, err := strconv.ParseFloat(field, 64)
		return err != nil
	})
}

func (f format) asSWF(file string, mapped map[string]string) (format, error) {
	titles := map[string]string{ColumnGPUs: swfTitles[swfProcessors]}
	maps.Copy(titles, mapped)
	h, err := newHeader(swfTitles, titles)
	if err != nil {
		return f, &Error{File: file, Line: f.lines + 1, Problem: fmt.Sprint("Standard Workload Format: ", err)}
	}
	f.header = h
	f.swf = true
	f.separator = '\x1f' // this never occurs in text, so each line is one field
	return f, nil
}

func newCSV(in io.Reader, separator rune) *csv.Reader {
	c := csv.NewReader(in)
	c.Comma = separator
	c.FieldsPerRecord = -1
	c.ReuseRecord = true
	c.TrimLeadingSpace = separator != '\t'
	c.LazyQuotes = separator == '|' // sacct does not escape quotes in job names
	return c
}
