package trace

import (
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/safetext"
)

// skipReason is an error that says why a well-formed row is skipped.
type skipReason string

func (s skipReason) Error() string { return string(s) }

const (
	skipText     skipReason = "comment, units, total or repeated header"
	skipStep     skipReason = "step of another job"
	skipNoGPUs   skipReason = "no GPUs"
	skipTooWide  skipReason = "more GPUs than a gang can have"
	skipNoRun    skipReason = "no run time"
	skipNoSubmit skipReason = "no submission time"
	skipReversed skipReason = "ends before it starts"
)

// readJob reads the next row. Its error is io.EOF, a skipReason or an *Error.
func (r *reader) readJob() (j Job, err error) {
	err = r.next()
	if err != nil {
		return j, err
	}
	err = r.checkRow()
	if err != nil {
		return j, err
	}
	j.Line = r.line
	j.At, err = r.instant(ColumnSubmit, skipNoSubmit)
	if err != nil {
		return j, err
	}
	gpus, err := r.gpus()
	if err != nil {
		return j, err
	}
	j.Duration, err = r.runTime(j.At)
	if err != nil {
		r.countUnfinished(j.At, gpus)
		return j, err
	}
	j.Estimate, err = r.estimate()
	if err != nil {
		return j, err
	}
	j.Deadline, err = r.deadline()
	if err != nil {
		return j, err
	}
	j.Load, err = r.load()
	if err != nil {
		return j, err
	}
	j.GPUs = int(math.Ceil(gpus))
	if float64(j.GPUs) != gpus {
		r.adjusted.add("fraction of a GPU rounded up", r.line)
	}
	r.countJob(&j, gpus)
	if len(r.row) < len(r.titles) && countFilled(r.titles[len(r.row):]) > 0 {
		r.adjusted.add("fewer fields than the header, the rest read as empty", r.line)
	}
	j.Tenant = r.label(ColumnTenant)
	j.Tier = r.label(ColumnTier)
	j.Model = r.label(ColumnModel)
	j.Template = r.label(ColumnTemplate)
	j.Elastic, err = r.sizes(j.GPUs)
	return j, err
}

// checkRow returns a skipReason if the current row does not describe a job, and an *Error if it has too many fields or
// is an SWF record with too few.
func (r *reader) checkRow() error {
	switch {
	case r.unaligned:
		return skipUnaligned
	case r.isNonJobText():
		return skipText
	case len(r.row) > len(r.titles) && countFilled(r.row[len(r.titles):]) > 0, r.swf && len(r.row) != len(r.titles):
		return r.rowError("%d fields, but the header has %d", len(r.row), len(r.titles))
	case strings.Contains(r.text(columnJobID), "."):
		return skipStep
	case r.swf && slices.Contains([]string{"2", "3", "4"}, r.row[swfStatus]): // these statuses mark partial executions
		return skipStep
	}
	return nil
}

// isNonJobText reports whether the current row is a comment, a row of units or totals, or a repeated header.
func (r *reader) isNonJobText() bool {
	if submit := r.text(ColumnSubmit); submit != "" && '0' <= submit[0] && submit[0] <= '9' {
		// A spreadsheet's totals row can have a number in the submit column, because it sums numeric times too. Match
		// only the capitalized words here, because a tenant or a job may be named "sum" or "total".
		return slices.Contains([]string{"Total", "TOTAL", "Totals", "Subtotal", "Grand Total"}, strings.TrimRight(r.row[0], ": "))
	}
	hasDigits := slices.ContainsFunc(r.row, func(cell string) bool { return strings.ContainsAny(cell, "0123456789") })
	return !hasDigits || countFilled(r.row) == 1 || strings.HasPrefix(r.row[0], "#") || r.hasTitle(ColumnGPUs, foldTitle(r.text(ColumnGPUs))) ||
		slices.Contains([]string{"total", "totals", "subtotal", "grandtotal", "sum", "average"}, foldTitle(r.row[0]))
}

// isMissing reports whether a cell holds one of the usual markers for no value.
func isMissing(text string) bool {
	switch strings.ToLower(text) {
	case "", "-", "na", "n/a", "#n/a", "nan", "nat", "null", "none", "unknown", `\n`:
		return true
	}
	return false
}

// gpus returns the total GPUs of the current row's job. The result is fractional if the job shared GPUs.
func (r *reader) gpus() (float64, error) {
	text := r.text(ColumnGPUs)
	if isMissing(text) {
		return 0, skipNoGPUs
	}
	n, err := r.locale.number(text)
	perJob := false
	parseWorkers := r.locale.number
	if r.isSlurm() {
		n, perJob, err = slurmGPUs(text)
		if errors.Is(err, skipPerTask) {
			return 0, err
		}
		parseWorkers = slurmNodes
	}
	if err != nil || n > 1 && n != math.Trunc(n) {
		return 0, r.cellError(ColumnGPUs, "%s", problemText(err, "must be a whole number from 1 to "+strconv.Itoa(gang.MaxGPUs)))
	}
	if text := r.text(ColumnWorkers); !isMissing(text) && !perJob {
		workers, err := parseWorkers(text)
		if err != nil || workers != math.Trunc(workers) {
			return 0, r.cellError(ColumnWorkers, "%s", problemText(err, "must be a whole number"))
		}
		n *= workers
	} else if r.has(ColumnWorkers) && !perJob && n > 0 && r.mayCountPerNode() {
		r.adjusted.add("no node count, read as one node", r.line)
	}
	if r.hasTitle(ColumnGPUs, "plangpu") { // this column is in percent of a GPU
		n /= 100
	}
	if text := r.text(columnGPUMilli); n == 1 && text != "" {
		if milli, err := r.locale.number(text); err == nil && milli > 1 && milli < 1000 {
			n = milli / 1000
		}
	}
	switch {
	case n == 0:
		return 0, skipNoGPUs
	case n > gang.MaxGPUs:
		return 0, skipTooWide
	}
	return n, nil
}

// runTime returns the current row's run time, from its duration or else from its start and end.
func (r *reader) runTime(submit time.Duration) (time.Duration, error) {
	if isMissing(r.text(ColumnDuration)) {
		start, end, err := r.interval()
		return end - start, err
	}
	d, err := r.duration(ColumnDuration)
	if err != nil {
		return 0, err
	}
	if d == 0 {
		return 0, skipNoRun
	}
	// Acme's Kalos trace measures its durations from submission.
	if r.hasTitle(ColumnDuration, "duration") {
		if start, end, err := r.interval(); err == nil && start > submit && d == end-submit {
			r.adjusted.add("queue time removed from the duration", r.line)
			return end - start, nil
		}
	}
	return d, nil
}

func (r *reader) interval() (start, end time.Duration, err error) {
	start, err = r.instant(ColumnStart, skipNoRun)
	if err != nil {
		return 0, 0, err
	}
	end, err = r.instant(ColumnEnd, skipNoRun)
	switch {
	case err != nil:
	case end == start:
		err = skipNoRun
	case end < start:
		err = skipReversed
	case end-start > maxTime:
		err = r.cellError(ColumnEnd, "is more than 10 years after the start")
	}
	return start, end, err
}

func (r *reader) estimate() (time.Duration, error) {
	text := r.text(ColumnEstimate)
	if isMissing(text) || slices.Contains([]string{"UNLIMITED", "PARTITION_LIMIT", "INVALID"}, strings.ToUpper(text)) {
		return 0, nil
	}
	d, err := r.duration(ColumnEstimate)
	if r.hasTitle(ColumnEstimate, "timelimitraw") { // this column is in minutes
		d = min(d, maxTime/60) * 60
	}
	return d, err
}

// deadline parses the deadline column. It ignores dates and Unix times, which other schedulers export under the same title.
func (r *reader) deadline() (time.Duration, error) {
	text := r.text(ColumnDeadline)
	if isMissing(text) {
		return 0, nil
	}
	d, err := r.duration(ColumnDeadline)
	if err == nil {
		return d, nil
	}
	if at, _, parseErr := r.locale.instant(text); parseErr == nil && at > maxTime {
		r.adjusted.add("deadline ignored because it is a date, not a duration", r.line)
		return 0, nil
	}
	return 0, err
}

func (r *reader) duration(column string) (time.Duration, error) {
	if s, ok := r.inSeconds(column); ok {
		if s < 0 || s > maxTime.Seconds() {
			return 0, r.cellError(column, "must be from 0 to 10 years, in the unit of its title")
		}
		return fromSeconds(s), nil
	}
	text := r.text(column)
	if r.isSlurm() && strings.Count(text, ":") == 1 { // Slurm writes short durations as MM:SS
		text = "0:" + text
	}
	d, err := r.locale.duration(text)
	if err != nil {
		return 0, r.cellError(column, "%s", problemText(err, "must be seconds or [DAYS-]HH:MM:SS, up to 10 years"))
	}
	return d, nil
}

// instant parses a column of the current row as a point in time. It returns ifMissing as the error if the cell has no value.
func (r *reader) instant(column string, ifMissing skipReason) (time.Duration, error) {
	text := r.text(column)
	if isMissing(text) {
		return 0, ifMissing
	}
	at, kind, err := r.locale.instant(text)
	if s, ok := r.inSeconds(column); ok {
		if s < 0 || s > maxUnixSeconds {
			return 0, r.cellError(column, "is out of range in the unit of its title")
		}
		at = fromSeconds(s)
		kind = timeNumber
		err = nil
	}
	switch {
	case err != nil:
		return 0, r.cellError(column, "%s", problemText(err, "must be seconds, a Unix time or a date such as 2024-03-01 09:00:00"))
	case r.timeKind != "" && kind != r.timeKind:
		return 0, r.cellError(column, "is %s, but the first time is %s", kind, r.timeKind)
	}
	r.timeKind = kind
	return at, nil
}

// label returns a column's value as a valid name. It interns names, so that a job does not keep its whole row in memory.
func (r *reader) label(column string) string {
	text := r.text(column)
	if _, seen := r.labels[text]; !seen {
		text = strings.Clone(text)
		r.labels[text] = toLabel(safetext.Unquote(text))
	}
	return r.labels[text]
}

// sizes parses a job's elastic sizes, as pairs of GPUs and seconds: "4:120;8:70".
func (r *reader) sizes(preferred int) ([]gang.Size, error) {
	text := r.text(ColumnElastic)
	if isMissing(text) {
		return nil, nil
	}
	if unit := r.units[ColumnElastic]; unit != 0 && unit != time.Second {
		return nil, r.cellError(ColumnElastic, "must be in seconds, but its title names another unit")
	}
	var out []gang.Size
	for pair := range strings.SplitSeq(text, ";") {
		count, run, _ := strings.Cut(pair, ":")
		gpus, err := strconv.Atoi(strings.TrimSpace(count))
		runTime, parseErr := r.locale.duration(strings.TrimSpace(run))
		if err != nil || gpus < 1 || gpus > gang.MaxGPUs || parseErr != nil || runTime <= 0 || len(out) == gang.MaxSizes {
			return nil, r.cellError(ColumnElastic, "must be at most %d sizes with their seconds, such as 4:120;8:70", gang.MaxSizes)
		}
		if len(out) > 0 && gpus <= out[len(out)-1].GPUs {
			return nil, r.cellError(ColumnElastic, "sizes must be in ascending order")
		}
		out = append(out, gang.Size{GPUs: gpus, Run: runTime})
	}
	if !slices.ContainsFunc(out, func(s gang.Size) bool { return s.GPUs == preferred }) {
		return nil, r.cellError(ColumnElastic, "must include the job's requested size, %s = %d", ColumnGPUs, preferred)
	}
	return out, nil
}
