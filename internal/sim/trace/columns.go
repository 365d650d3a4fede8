package trace

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// These are the column names of gangd's own trace format. A file may use other titles for them (see Options.Titles).
const (
	ColumnSubmit   = "submit_s"
	ColumnGPUs     = "gpus"
	ColumnDuration = "duration_s"
	ColumnTenant   = "tenant"
	ColumnTier     = "tier"
	ColumnModel    = "model"
	ColumnTemplate = "template" // The template matters only if lanes park models.
	ColumnElastic  = "elastic"
	ColumnEstimate = "estimate"
	ColumnDeadline = "deadline"
	ColumnLoad     = "load_s"
	ColumnStart    = "start"
	ColumnEnd      = "end"
	ColumnWorkers  = "workers" // If this column is present, ColumnGPUs counts GPUs per worker.

	// noWorkers, as the title of ColumnWorkers, means that the GPU column holds totals.
	noWorkers = "none"

	// columnJobID identifies job steps in sacct output.
	columnJobID = "id"
	// columnGPUMilli is the share of a single GPU, in thousandths, in Alibaba's 2023 trace.
	columnGPUMilli = "gpu_milli"
)

var (
	requiredColumns = []string{ColumnSubmit, ColumnGPUs, ColumnDuration}
	optionalColumns = []string{ColumnTenant, ColumnTier, ColumnModel, ColumnTemplate, ColumnElastic, ColumnEstimate, ColumnDeadline, ColumnLoad}
	// auxiliaryColumns lists the columns from which the required ones can be computed.
	auxiliaryColumns = []string{ColumnStart, ColumnEnd, ColumnWorkers}
)

// Columns returns the names that Options.Titles can map.
func Columns() []string { return slices.Concat(requiredColumns, optionalColumns, auxiliaryColumns) }

// aliases maps a column name to the titles that Slurm, spreadsheets and the Alibaba, Acme and Helios traces use for
// it. The titles are folded (see foldTitle), and the preferred one is first.
var aliases = map[string][]string{
	ColumnSubmit:   {"submit", "submittime", "submitted", "submittedtime", "submittedat", "submissiontime", "arrival", "arrivaltime", "creationtime", "createdat"},
	ColumnGPUs:     {"gpunum", "numgpu", "numgpus", "ngpus", "gpucount", "gpurequest", "plangpu", "alloctres", "reqtres", "allocgres", "reqgres", "gpu"},
	ColumnDuration: {"elapsedraw", "elapsed", "duration", "durationsec", "durationseconds", "runtime", "runtimes"},
	ColumnTenant:   {"account", "vc", "organization", "team", "project", "user", "username"},
	ColumnEstimate: {"estimates", "timelimit", "timelimitraw", "requestedtime"},
	ColumnStart:    {"start", "starts", "starttime", "started", "startedat", "scheduledtime"},
	ColumnEnd:      {"end", "ends", "endtime", "ended", "endedat", "finished", "finishedat", "finishtime", "deletiontime"},
}

// foldTitle reduces a title to lowercase letters and digits, so that titles match regardless of case and punctuation.
func foldTitle(title string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, decode(title))
}

// header maps gangd's column names to positions in a row. A title is the text that the file's header row has for a column.
type header struct {
	titles, folded []string
	// index maps a column name to its position in a row.
	index map[string]int
	// inferred lists the columns that were found under an alias.
	inferred []string
}

// newHeader matches titles to columns. mapped holds the titles that the user chose, by column name. If a column is
// missing, newHeader returns the columns that it found along with the error.
func newHeader(titles []string, mapped map[string]string) (*header, error) {
	h := &header{index: make(map[string]int)}
	for _, t := range titles {
		h.titles = append(h.titles, strings.TrimSpace(decode(t)))
		h.folded = append(h.folded, foldTitle(t))
	}
	for _, name := range Columns() {
		if title, ok := mapped[name]; ok {
			h.assign(name, title)
		} else if !slices.Contains(auxiliaryColumns, name) {
			h.assign(name, name)
		}
	}
	// A file in gangd's own format is read as it is: its "user" column does not become the tenant.
	if !h.has(requiredColumns...) {
		h.inferAll()
	}
	if _, ok := mapped[ColumnWorkers]; !ok && h.mayCountPerNode() {
		h.infer(ColumnWorkers, nodeCountTitles...)
	}
	h.assign(columnGPUMilli, columnGPUMilli)
	if h.isSlurm() && !h.assign(columnJobID, "jobid") {
		h.assign(columnJobID, "jobidraw")
	}
	for _, name := range Columns() {
		title, ok := mapped[name]
		if name == ColumnWorkers && title == noWorkers && !slices.Contains(h.folded, noWorkers) {
			delete(h.index, name)
			h.inferred = slices.DeleteFunc(h.inferred, func(n string) bool { return n == name })
			continue
		}
		derived := name == ColumnDuration && h.has(ColumnStart, ColumnEnd)
		if !ok {
			title = name
		}
		if ok && !h.assign(name, title) || slices.Contains(requiredColumns, name) && !h.has(name) && !derived {
			return h, fmt.Errorf("no column %q among %.40q: %s", title, h.titles[:min(len(h.titles), 40)], h.missingColumnAdvice(name))
		}
	}
	return h, nil
}

// missingColumnAdvice tells the user how to supply a missing column.
func (h *header) missingColumnAdvice(name string) string {
	if slices.Contains(h.titles, "JobID") {
		return "export with " + sacctCommand
	}
	return "map it with -column " + name + "=TITLE, or add a header row"
}

// inferAll looks for each unassigned column under its aliases.
func (h *header) inferAll() {
	for _, name := range Columns() {
		h.infer(name, aliases[name]...)
	}
	if h.has(ColumnStart) {
		h.infer(ColumnSubmit, h.titles[h.index[ColumnStart]])
	}
	if h.hasTitle(ColumnGPUs, "gpurequest", "plangpu") { // Alibaba counts these per worker
		h.infer(ColumnWorkers, "workernum", "instnum")
	}
}

// infer assigns an unassigned column to the first of titles that the file has.
func (h *header) infer(name string, titles ...string) {
	for _, title := range titles {
		if !h.has(name) && h.assign(name, title) {
			h.inferred = append(h.inferred, name)
		}
	}
}

// assign maps the column name to the position of title, and reports whether the file has that title. It prefers an
// exact match to a folded one.
func (h *header) assign(name, title string) bool {
	i := slices.Index(h.titles, title)
	if i < 0 && foldTitle(title) != "" {
		i = slices.Index(h.folded, foldTitle(title))
	}
	if i >= 0 {
		h.index[name] = i
	}
	return i >= 0
}

func (h *header) has(names ...string) bool {
	return !slices.ContainsFunc(names, func(name string) bool { _, ok := h.index[name]; return !ok })
}

// hasTitle reports whether the column name has one of the given folded titles in this file.
func (h *header) hasTitle(name string, titles ...string) bool {
	i, ok := h.index[name]
	return ok && slices.Contains(titles, h.folded[i])
}

// isSlurm reports whether the GPU column is one of Slurm's resource lists.
func (h *header) isSlurm() bool {
	return h.hasTitle(ColumnGPUs, "alloctres", "reqtres", "allocgres", "reqgres")
}

// unusedTitles returns the titles of the columns that are not read.
func (h *header) unusedTitles() []string {
	titles := slices.Clone(h.titles)
	for _, i := range h.index {
		titles[i] = ""
	}
	return slices.DeleteFunc(titles, func(t string) bool { return t == "" })
}
