package trace

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// Column names.
const (
	ColumnSubmit   = "submit_s"
	ColumnGPUs     = "gpus"
	ColumnDuration = "duration_s"
	ColumnTenant   = "tenant"
	ColumnTier     = "tier"
	ColumnModel    = "model"
	ColumnTemplate = "template" // only matters with parking
	ColumnElastic  = "elastic"
	ColumnEstimate = "estimate"
	ColumnDeadline = "deadline"
	ColumnStart    = "start"
	ColumnEnd      = "end"
	ColumnWorkers  = "workers" // multiplies gpus

	// noWorkers, as the title of ColumnWorkers, means that the GPU column holds totals.
	noWorkers = "none"

	// columnJobID identifies job steps in sacct output.
	columnJobID = "id"
	// columnGPUMilli is the share of a single GPU, in thousandths, in Alibaba's 2023 trace.
	columnGPUMilli = "gpu_milli"
)

var (
	required = []string{ColumnSubmit, ColumnGPUs, ColumnDuration}
	optional = []string{ColumnTenant, ColumnTier, ColumnModel, ColumnTemplate, ColumnElastic, ColumnEstimate, ColumnDeadline}
	// auxiliary lists the columns from which the required ones can be computed.
	auxiliary = []string{ColumnStart, ColumnEnd, ColumnWorkers}
)

// Columns returns the names that Options.Titles can map.
func Columns() []string { return slices.Concat(required, optional, auxiliary) }

// aliases are the folded titles that Slurm, spreadsheets and the Alibaba, Acme and Helios traces use, best first.
var aliases = map[string][]string{
	ColumnSubmit:   {"submit", "submittime", "submitted", "submittedtime", "submittedat", "submissiontime", "arrival", "arrivaltime", "creationtime", "createdat"},
	ColumnGPUs:     {"gpunum", "numgpu", "numgpus", "ngpus", "gpucount", "gpurequest", "plangpu", "alloctres", "reqtres", "allocgres", "reqgres", "gpu"},
	ColumnDuration: {"elapsedraw", "elapsed", "duration", "durationsec", "durationseconds", "runtime", "runtimes"},
	ColumnTenant:   {"account", "vc", "organization", "team", "project", "user", "username"},
	ColumnEstimate: {"estimates", "timelimit", "timelimitraw", "requestedtime"},
	ColumnStart:    {"start", "starts", "starttime", "started", "startedat", "scheduledtime"},
	ColumnEnd:      {"end", "ends", "endtime", "ended", "endedat", "finished", "finishedat", "finishtime", "deletiontime"},
}

// fold reduces a title to lowercase letters and digits.
func fold(title string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, decode(title))
}

// header locates columns in a row.
type header struct {
	titles, folded []string
	index          map[string]int
	// inferred lists the columns that were found under an alias.
	inferred []string
}

// newHeader matches titles to columns. If a column is missing, it returns the columns that it found along with the error.
func newHeader(titles []string, mapped map[string]string) (*header, error) {
	h := &header{index: make(map[string]int)}
	for _, t := range titles {
		h.titles = append(h.titles, strings.TrimSpace(decode(t)))
		h.folded = append(h.folded, fold(t))
	}
	for _, name := range Columns() {
		if title, ok := mapped[name]; ok {
			h.find(name, title)
		} else if !slices.Contains(auxiliary, name) {
			h.find(name, name)
		}
	}
	// A file in gangd's own format is read as it is: its "user" column does not become the tenant.
	if !h.has(required...) {
		h.inferAll()
	}
	if _, ok := mapped[ColumnWorkers]; !ok && h.perNode() {
		h.infer(ColumnWorkers, nodeCountTitles...)
	}
	h.find(columnGPUMilli, columnGPUMilli)
	if h.slurm() && !h.find(columnJobID, "jobid") {
		h.find(columnJobID, "jobidraw")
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
		if ok && !h.find(name, title) || slices.Contains(required, name) && !h.has(name) && !derived {
			return h, fmt.Errorf("no column %q among %.40q: %s", title, h.titles[:min(len(h.titles), 40)], h.advice(name))
		}
	}
	return h, nil
}

func (h *header) advice(name string) string {
	if slices.Contains(h.titles, "JobID") {
		return "export with " + sacctCommand
	}
	return "map it with -column " + name + "=TITLE, or add a header row"
}

func (h *header) inferAll() {
	for _, name := range Columns() {
		h.infer(name, aliases[name]...)
	}
	if h.has(ColumnStart) {
		h.infer(ColumnSubmit, h.titles[h.index[ColumnStart]])
	}
	if h.titled(ColumnGPUs, "gpurequest", "plangpu") { // Alibaba counts these per worker
		h.infer(ColumnWorkers, "workernum", "instnum")
	}
}

func (h *header) infer(name string, titles ...string) {
	for _, title := range titles {
		if !h.has(name) && h.find(name, title) {
			h.inferred = append(h.inferred, name)
		}
	}
}

// find assigns the column with a title to name. An exact match wins.
func (h *header) find(name, title string) bool {
	i := slices.Index(h.titles, title)
	if i < 0 && fold(title) != "" {
		i = slices.Index(h.folded, fold(title))
	}
	if i >= 0 {
		h.index[name] = i
	}
	return i >= 0
}

func (h *header) has(names ...string) bool {
	return !slices.ContainsFunc(names, func(name string) bool { _, ok := h.index[name]; return !ok })
}

// titled reports whether a column has one of the folded titles.
func (h *header) titled(name string, titles ...string) bool {
	i, ok := h.index[name]
	return ok && slices.Contains(titles, h.folded[i])
}

func (h *header) slurm() bool {
	return h.titled(ColumnGPUs, "alloctres", "reqtres", "allocgres", "reqgres")
}

// unused returns the titles of the columns that are not read.
func (h *header) unused() []string {
	titles := slices.Clone(h.titles)
	for _, i := range h.index {
		titles[i] = ""
	}
	return slices.DeleteFunc(titles, func(t string) bool { return t == "" })
}
