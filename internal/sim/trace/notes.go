package trace

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// maxListed limits the items in a note.
const maxListed = 15

// tally counts rows by reason, in order of first occurrence.
type tally []rowCount

type rowCount struct {
	reason          string
	rows, firstLine int
}

func (t *tally) add(reason string, line int) {
	if i := slices.IndexFunc(*t, func(c rowCount) bool { return c.reason == reason }); i >= 0 {
		(*t)[i].rows++
		return
	}
	*t = append(*t, rowCount{reason, 1, line})
}

func (t tally) sentences(verb string) []string {
	var out []string
	for _, c := range t {
		if c.rows == 1 {
			out = append(out, fmt.Sprintf("%s 1 row: %s (line %d).", verb, c.reason, c.firstLine))
		} else {
			out = append(out, fmt.Sprintf("%s %d rows: %s (first on line %d).", verb, c.rows, c.reason, c.firstLine))
		}
	}
	return out
}

// listNote returns a single note that lists the items after a title, or nil if there are no items.
func listNote(title string, items []string) []string {
	if len(items) == 0 {
		return nil
	}
	if omitted := len(items) - maxListed; omitted > 0 {
		items = append(items[:maxListed:maxListed], fmt.Sprintf("and %d more", omitted))
	}
	return []string{title + ": " + strings.Join(items, ", ") + "."}
}

// notes describes how the file was read. The jobs must still have their original times.
func (r *reader) notes(jobs []Job) []string {
	var notes, inferred, renamed []string
	if r.swf {
		notes = append(notes, "Standard Workload Format: each processor counts as one GPU.")
	} else if r.lines > 1 {
		notes = append(notes, fmt.Sprintf("Skipped the lines above the header on line %d.", r.lines))
	}
	if looksLikeSerialDates(jobs) {
		notes = append(notes, "Warning: times are read as seconds, but look like a spreadsheet's day numbers. If they are, format them as dates.")
	}
	switch {
	case r.mayCountPerNode() && r.has(ColumnWorkers):
		notes = append(notes, "ReqGRES is read as GPUs per node. Some Slurm versions record the job's total: if yours does, pass -column workers="+noWorkers+".")
	case r.mayCountPerNode() && !slices.ContainsFunc(r.folded, func(title string) bool { return slices.Contains(nodeCountTitles, title) }):
		notes = append(notes, "Warning: ReqGRES is read as the job's total. If it counts GPUs per node, add NNodes to the export.")
	}
	for _, name := range r.inferred {
		inferred = append(inferred, name+"="+r.titles[r.index[name]])
	}
	for _, text := range slices.Sorted(maps.Keys(r.labels)) {
		if r.labels[text] != text {
			renamed = append(renamed, fmt.Sprintf("%q to %s", truncate(text), r.labels[text]))
		}
	}
	return slices.Concat(notes, listNote("Columns", inferred), listNote("Unused columns", r.unusedTitles()), listNote("Renamed", renamed),
		r.skipped.sentences("Skipped"), r.adjusted.sentences("Adjusted"), r.gpuTime.warnings(), r.tenantWarning(jobs))
}

// looksLikeSerialDates reports whether the arrival times may be a spreadsheet's day numbers: taken as days since
// 1900, they all fall in the years 2000 to 2049.
func looksLikeSerialDates(jobs []Job) bool {
	return len(jobs) > 1 && !slices.ContainsFunc(jobs, func(j Job) bool { return j.At < 36526*time.Second || j.At > 54789*time.Second })
}
