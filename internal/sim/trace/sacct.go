package trace

import (
	"encoding/csv"
	"regexp"
	"slices"
	"strings"
)

const (
	sacctCommand = "sacct -P -o JobID,Account,Submit,Elapsed,Timelimit,AllocTRES"

	skipUnaligned skipReason = "a | in free text makes the columns ambiguous; export without JobName and comments"
)

// sacctRecord matches a row of sacct output: it has a resource list, or a job ID and then a time or a state.
var sacctRecord = regexp.MustCompile(`\b(cpu|billing)=\d|gres/gpu|\bgpu:(\w+:)?\d|` +
	`^\d[\w.+]*[| ].*(\d-\d\dT\d\d:|\b(COMPLETED|FAILED|CANCELLED|TIMEOUT|RUNNING|PENDING)\b)`)

// sacctFreeText are the folded titles of the fields that can contain a |, which sacct does not escape.
var sacctFreeText = []string{"jobname", "comment", "admincomment", "systemcomment", "constraints", "extra", "submitline", "workdir", "stdin", "stdout", "stderr"}

var (
	sacctInstant  = regexp.MustCompile(`^(\d{4}-\d\d-\d\d[T ][\d:]+|\d{9,}|Unknown|None)$`)
	sacctDuration = regexp.MustCompile(`^((\d+-)?[\d:]+|UNLIMITED|Partition_Limit|INVALID|)$`)
	// sacctPatterns maps a column name to the pattern of its values. The patterns locate the columns that follow free text.
	sacctPatterns = map[string]*regexp.Regexp{
		ColumnSubmit: sacctInstant, ColumnStart: sacctInstant, ColumnEnd: sacctInstant,
		ColumnDuration: sacctDuration, ColumnEstimate: sacctDuration,
		ColumnGPUs:    regexp.MustCompile(`^([A-Za-z][\w/:.-]*[=:].*|gpu|` + gpuPluginID + `:.*|)$`),
		ColumnWorkers: regexp.MustCompile(`^\d[\d.K-]*$`),
		columnJobID:   regexp.MustCompile(`^\d+([_.+].*)?$`),
	}
)

// isSacct reports whether the rows are the output of sacct -P or -p, which is not CSV: it has no quoting.
func (f format) isSacct() bool { return f.separator == '|' && f.isSlurm() }

// continuesOnNextLine reports whether a record is incomplete if its line ends in the given column. That is so if the
// column is free text, and required columns follow it.
func (h *header) continuesOnNextLine(column int) bool {
	return slices.ContainsFunc(requiredColumns, func(name string) bool { return h.index[name] > column }) && slices.Contains(sacctFreeText, h.folded[column])
}

// splitSacct splits a line into the header's columns. It returns false if the split is ambiguous.
func (h *header) splitSacct(line string) ([]string, bool) {
	if strings.Contains(line, `"`) { // a spreadsheet may have added quotes
		c := csv.NewReader(strings.NewReader(line))
		c.Comma = '|'
		c.TrimLeadingSpace = true
		c.FieldsPerRecord = len(h.titles)
		if cells, err := c.Read(); err == nil {
			return cells, true
		}
	}
	cells := strings.Split(line, "|")
	if len(cells) <= len(h.titles) || countFilled(cells[len(h.titles):]) == 0 && h.isPlausibleShift(cells, 0, len(h.titles), 0) {
		return cells, true
	}
	var freeTextColumns []int
	for i, title := range h.folded {
		if slices.Contains(sacctFreeText, title) {
			freeTextColumns = append(freeTextColumns, i)
		}
	}
	for n, i := range freeTextColumns {
		surplus := len(cells) - len(h.titles)
		ok := true
		if n+1 < len(freeTextColumns) {
			surplus, ok = h.findShift(cells, i+1, freeTextColumns[n+1])
			if !ok {
				return cells, false
			}
		}
		cells = slices.Replace(cells, i, i+surplus+1, strings.Join(cells[i:i+surplus+1], "|"))
	}
	return cells, true
}

// findShift returns how many cells to the right the columns in [from, to) have moved, because the free text before them
// contains a |. It returns 0 and true if none of those columns is read, or if there are no extra cells. Otherwise ok is
// false unless exactly one shift is plausible.
func (h *header) findShift(cells []string, from, to int) (shift int, ok bool) {
	anyColumnRead := false
	for _, i := range h.index {
		anyColumnRead = anyColumnRead || from <= i && i < to
	}
	if !anyColumnRead || len(cells) == len(h.titles) {
		return 0, true
	}
	matches := 0
	for candidate := range len(cells) - len(h.titles) + 1 {
		if h.isPlausibleShift(cells, from, to, candidate) {
			shift = candidate
			matches++
		}
	}
	return shift, matches == 1
}

// isPlausibleShift reports whether the columns in [from, to) match sacctPatterns when they are read shift cells to the right.
func (h *header) isPlausibleShift(cells []string, from, to, shift int) bool {
	for name, i := range h.index {
		if pattern := sacctPatterns[name]; pattern != nil && from <= i && i < to && !pattern.MatchString(strings.TrimSpace(cells[i+shift])) {
			return false
		}
	}
	return true
}
