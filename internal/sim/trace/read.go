package trace

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// These are the limits of a trace.
const (
	MaxJobs      = 200_000  // Options.MaxJobs overrides this default.
	MaxBytes     = 64 << 20 // This many decompressed bytes are allowed for every MaxJobs of the job limit.
	MaxLineBytes = 64 << 10
	// maxTime is the latest arrival and the longest duration of a job.
	maxTime = 10 * 365 * 24 * time.Hour
)

// Job is one row of a trace.
type Job struct {
	Line int
	At   time.Duration
	GPUs int
	// Duration is the job's true run time.
	Duration time.Duration
	// The remaining fields are zero if the trace does not have them.
	Tenant, Tier, Model, Template string
	// Elastic lists the sizes at which the job can run, in ascending order. One of them equals the GPUs field.
	Elastic []gang.Size
	// Estimate is the user's run time estimate.
	Estimate time.Duration
	// Deadline is the time after submission by which the job should have finished.
	Deadline time.Duration
	// Load is the time to load the job's model.
	Load *time.Duration
}

// Options control Read. The zero value detects the format and reads every job.
type Options struct {
	// Titles maps column names to the titles that they have in the file.
	Titles map[string]string
	// Locale overrides what is inferred from the first rows.
	Locale Locale
	// Head, if positive, stops reading after this many jobs.
	Head int
	// MaxJobs, if positive, replaces the default limit.
	MaxJobs int
}

// Validate reports the first invalid option.
func (o *Options) Validate() error {
	for _, name := range slices.Sorted(maps.Keys(o.Titles)) {
		if !slices.Contains(Columns(), name) {
			return fmt.Errorf("cannot map unknown column %q; valid columns: %s", name, strings.Join(Columns(), ", "))
		}
	}
	if o.Head < 0 || o.MaxJobs < 0 {
		return errors.New("-head and -max-jobs must not be negative")
	}
	return o.Locale.validate()
}

// Trace is the content of a trace file.
type Trace struct {
	// Jobs are in order of arrival. The first arrives at time 0.
	Jobs []Job
	// Notes describes to the user what was inferred, skipped or adjusted.
	Notes []string
}

// Read reads delimited text with a header row, or Standard Workload Format.
// Invalid or ambiguous content is an *Error.
func Read(file string, in io.Reader, o Options) (Trace, error) {
	if err := o.Validate(); err != nil {
		return Trace{}, err
	}
	limit := cmp.Or(o.MaxJobs, MaxJobs)
	text, head, err := openText(file, in)
	if err != nil {
		return Trace{}, err
	}
	f, err := detectFormat(file, head, o.Titles)
	if err != nil {
		return Trace{}, err
	}
	_, _ = text.Discard(f.offset) // cannot fail, because the offset is within head
	maxBytes := MaxBytes * int64(min((limit-1)/MaxJobs+1, 1<<20))
	r := &reader{rows: newRows(file, text, f, maxBytes), locale: inferLocale(o.Locale, f, head), units: f.timeUnits(), labels: make(map[string]string)}
	jobs, err := r.readJobs(o.Head, limit)
	if err != nil {
		return Trace{}, err
	}
	notes := r.notes(jobs)
	if o.Head > 0 && len(jobs) == o.Head {
		notes = append(notes, fmt.Sprintf("Stopped reading at line %d (-head).", r.line))
	}
	if err := startAtZero(file, jobs); err != nil {
		return Trace{}, err
	}
	return Trace{Jobs: jobs, Notes: notes}, nil
}

// reader converts rows to jobs.
type reader struct {
	*rows
	locale Locale
	units  map[string]time.Duration // units maps a column name to the unit of time that its title names.
	// timeKind is the kind of the first time that was read. All times must be of this kind, because different kinds
	// are not comparable.
	timeKind timeKind
	// labels maps a cell's text to the valid name that toLabel made of it.
	labels            map[string]string
	skipped, adjusted tally
	gpuTime           gpuTime
}

func (r *reader) readJobs(head, limit int) ([]Job, error) {
	var jobs []Job
	for head == 0 || len(jobs) < head {
		j, err := r.readJob()
		var reason skipReason
		switch {
		case errors.As(err, &reason):
			r.skipped.add(string(reason), r.line)
		case errors.Is(err, io.EOF) && len(jobs) == 0 && len(r.skipped) > 0:
			return nil, r.rowError("no usable jobs. %s", strings.Join(r.skipped.sentences("Skipped"), " "))
		case errors.Is(err, io.EOF):
			return jobs, nil
		case err != nil:
			return nil, err
		case len(jobs) == limit:
			return nil, r.rowError("the trace has more than %d jobs: use -head or raise -max-jobs", limit)
		default:
			jobs = append(jobs, j)
		}
	}
	return jobs, nil
}

// startAtZero sorts jobs by arrival, and makes their times relative to the first.
func startAtZero(file string, jobs []Job) error {
	slices.SortStableFunc(jobs, func(a, b Job) int { return cmp.Compare(a.At, b.At) })
	for i := range slices.Backward(jobs) {
		jobs[i].At -= jobs[0].At
		if jobs[i].At > maxTime {
			return &Error{File: file, Line: jobs[i].Line, Problem: fmt.Sprintf("the job arrives more than 10 years after the one on line %d", jobs[0].Line)}
		}
	}
	return nil
}
