package trace

import (
	"encoding/csv"
	"regexp"
	"slices"
	"strings"
)

const (
	sacctCommand = "sacct -P -o JobID,Account,Submit,Elapsed,Timelimit,AllocTRES"

	skipUnaligned skip = "a | in free text makes the columns ambiguous; export without JobName and comments"
)

// sacctRecord matches a row of sacct output: it has a resource list, or a job ID and then a time or a state.
var sacctRecord = regexp.MustCompile(`\b(cpu|billing)=\d|gres/gpu|\bgpu:(\w+:)?\d|` +
	`^\d[\w.+]*[| ].*(\d-\d\dT\d\d:|\b(COMPLETED|FAILED|CANCELLED|TIMEOUT|RUNNING|PENDING)\b)`)

// sacctFreeText are the folded titles of the fields that can contain a |, which sacct does not escape.
var sacctFreeText = []string{"jobname", "comment", "admincomment", "systemcomment", "constraints", "extra", "submitline", "workdir", "stdin", "stdout", "stderr"}

var (
	sacctInstant  = regexp.MustCompile(`^(\d{4}-\d\d-\d\d[T ][\d:]+|\d{9,}|Unknown|None)$`)
	sacctDuration = regexp.MustCompile(`^((\d+-)?[\d:]+|UNLIMITED|Partition_Limit|INVALID|)$`)
	// sacctShapes holds the patterns of column values, which locate the columns that follow free text.
	sacctShapes = map[string]*regexp.Regexp{
		ColumnSubmit: sacctInstant, ColumnStart: sacctInstant, ColumnEnd: sacctInstant,
		ColumnDuration: sacctDuration, ColumnEstimate: sacctDuration,
		ColumnGPUs:    regexp.MustCompile(`^([A-Za-z][\w/:.-]*[=:].*|gpu|` + gpuPluginID + `:.*|)$`),
		ColumnWorkers: regexp.MustCompile(`^\d[\d.K-]*$`),
		columnJobID:   regexp.MustCompile(`^\d+([_.+].*)?$`),
	}
)

// sacct reports whether the rows are the output of sacct -P or -p, which is not CSV: it has no quoting.
func (f format) sacct() bool { return f.separator == '|' && f.slurm() }

// continues reports whether a line that ends in a column is incomplete: the column is free text, and required ones follow.
func (h *header) continues(column int) bool {
	return slices.ContainsFunc(required, func(name string) bool { return h.index[name] > column }) && slices.Contains(sacctFreeText, h.folded[column])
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
	if len(cells) <= len(h.titles) || filled(cells[len(h.titles):]) == 0 && h.fits(cells, 0, len(h.titles), 0) {
		return cells, true
	}
	var free []int
	for i, title := range h.folded {
		if slices.Contains(sacctFreeText, title) {
			free = append(free, i)
		}
	}
	for n, i := range free {
		surplus := len(cells) - len(h.titles)
		ok := true
		if n+1 < len(free) {
			surplus, ok = h.shift(cells, i+1, free[n+1])
			if !ok {
				return cells, false
			}
		}
		cells = slices.Replace(cells, i, i+surplus+1, strings.Join(cells[i:i+surplus+1], "|"))
	}
	return cells, true
}

// shift finds how many cells to the right the columns between two free-text fields have moved.
func (h *header) shift(cells []string, from, to int) (by int, ok bool) {
	read := false
	for _, i := range h.index {
		read = read || from <= i && i < to
	}
	if !read || len(cells) == len(h.titles) {
		return 0, true
	}
	matches := 0
	for candidate := range len(cells) - len(h.titles) + 1 {
		if h.fits(cells, from, to, candidate) {
			by = candidate
			matches = matches + 1
		}
	}
	return by, matches == 1
}

// fits reports whether the columns in [from, to) have plausible values if they are shifted.
func (h *header) fits(cells []string, from, to, shift int) bool {
	for name, i := range h.index {
		if shape := sacctShapes[name]; shape != nil && from <= i && i < to && !shape.MatchString(strings.TrimSpace(cells[i+shift])) {
			return false
		}
	}
	return true
}
