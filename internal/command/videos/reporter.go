package videos

import (
	"context"
	"fmt"
	"math/big"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// quietInterval is the least time between the last line and a progress line, if the output is not a terminal. In a long
// run, the interval is a tenth of the time so far.
const quietInterval = 10 * time.Second

// reporter records the state of the jobs, and prints a line for each result. On a terminal, it keeps a progress line
// below them. Its methods are safe for concurrent use.
type reporter struct {
	t       *terminal.Terminal
	jobs    []*job
	started time.Time

	mu     sync.Mutex
	counts counts
	// followed holds the latest status of the jobs whose events are followed, until they are saved or have failed.
	followed map[*job]client.Video
	// shownLimits holds the kinds of limit that have been reported.
	shownLimits map[string]bool
	// lastProgress is the progress that was last printed. lastLineAt is when any line was.
	lastProgress string
	lastLineAt   time.Time
}

// counts holds the number of jobs in each state but notSubmitted. kept counts the saved jobs that needed no download.
type counts struct {
	submitted, saved, kept, failed int
}

func newReporter(t *terminal.Terminal, jobs []*job) *reporter {
	now := t.Now()
	return &reporter{t: t, jobs: jobs, started: now, lastLineAt: now, followed: make(map[*job]client.Video), shownLimits: make(map[string]bool)}
}

// kept records that an earlier run has saved a job's file.
func (r *reporter) kept(j *job, path string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	j.path = path
	r.counts.kept++
	r.setState(j, saved)
}

// resumed records that an earlier run has submitted a job's video.
func (r *reporter) resumed(j *job) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.setState(j, submitted)
}

// begin prints what the run will do, and the files of earlier runs. No stage may have started.
func (r *reporter) begin(estimate client.Estimate) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var parts []string
	if n := r.counts.kept; n > 0 {
		parts = append(parts, fmt.Sprintf("%d already saved", n))
	}
	if n := r.counts.submitted; n > 0 {
		parts = append(parts, fmt.Sprintf("%d already submitted", n))
	}
	toRender := len(r.jobs) - r.counts.kept - r.counts.submitted
	if toRender > 0 {
		parts = append(parts, fmt.Sprintf("%d to render for %s", toRender, priceOf(toRender, estimate.Cost)))
	}
	r.println(fmt.Sprintf("==> %s of %s, %s, %s s: %s", display.Count(len(r.jobs), "video"), estimate.Model, estimate.Size, estimate.Seconds, strings.Join(parts, ", ")))
	if len(estimate.IgnoredFields) > 0 && toRender > 0 {
		r.t.Warn("%s ignores %s", estimate.Model, strings.Join(estimate.IgnoredFields, ", "))
	}
	for _, j := range r.jobs {
		if j.state == saved {
			r.printVideo("kept", j)
		}
	}
}

// accepted records that a job's request was accepted, with the rate limit that remains.
func (r *reporter) accepted(j *job, limit client.RateLimit) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.setState(j, submitted)
	if len(r.jobs) == 1 {
		r.printEvent("accepted", j.video.ID)
	}
	if limit.PerMinute > 0 && limit.Remaining == 0 && r.countNotSubmitted() > 0 {
		r.printLimit(client.CodeRateLimitExceeded, fmt.Sprintf("the rate limit is %s per minute", display.Count(limit.PerMinute, "video")))
	}
	r.printProgress()
}

// limited reports that a request must wait.
func (r *reporter) limited(refusal *client.Error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	kind := refusal.Code
	if hasTooManyUnfinished(refusal) {
		kind = client.ParamLive
	}
	r.printLimit(kind, refusal.Message)
	r.printProgress()
}

// stopped reports that no more videos are submitted, if the command goes on to wait for some.
func (r *reporter) stopped(cause error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.counts.submitted > 0 {
		r.printEvent("stopped", fmt.Sprintf("submitting, with %s left: %v", display.Count(r.countNotSubmitted(), "prompt"), cause))
	}
}

// refresh keeps the progress up to date between events, until ctx ends.
func (r *reporter) refresh(ctx context.Context) {
	ticks := time.Tick(r.t.RedrawInterval) // nil if redrawing is disabled
	for {
		select {
		case <-ticks:
			r.mu.Lock()
			r.printProgress()
			r.mu.Unlock()
		case <-ctx.Done():
			return
		}
	}
}

// progress records an update of a job's video.
func (r *reporter) progress(j *job, video client.Video) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.followed[j] = video
	r.printProgress()
}

// saved records that a job's file is at path.
func (r *reporter) saved(j *job, path string, file savedFile) {
	r.mu.Lock()
	defer r.mu.Unlock()
	j.path = path
	r.setState(j, saved)
	if file.aside != "" {
		r.printEvent("moved", fmt.Sprintf("the earlier %s to %s", path, file.aside))
	}
	r.printVideo("saved", j)
	if named := filepath.Ext(path); named != "" && !strings.EqualFold(named, file.extension) {
		r.printEvent("warning", fmt.Sprintf("%s: the content is that of a %s file", path, file.extension))
	}
	r.printProgress()
}

// failed records that a job gets no file in this run.
func (r *reporter) failed(j *job, failure cmdline.ErrorReport) {
	r.mu.Lock()
	defer r.mu.Unlock()
	j.failure = &failure
	r.setState(j, failed)
	text := fmt.Sprintf("%q", display.Ellipsis(j.text, 40))
	if j.line > 0 {
		text = fmt.Sprintf("line %d, %s", j.line, text)
	}
	if j.video != nil {
		text += fmt.Sprintf(" (%s, %s)", j.video.Version, j.video.ID)
	}
	r.printEvent("failed", text+": "+failure.Message)
	r.printProgress()
}

// finish prints the summary, and returns the final counts.
func (r *reporter) finish() counts {
	r.mu.Lock()
	defer r.mu.Unlock()
	text := fmt.Sprintf("==> %d of %s saved", r.counts.saved, display.Count(len(r.jobs), "video"))
	if r.counts.failed > 0 {
		text += fmt.Sprintf(", %d failed", r.counts.failed)
	}
	if r.counts.submitted > 0 {
		text += fmt.Sprintf(", %d submitted", r.counts.submitted)
	}
	if n := r.countNotSubmitted(); n > 0 {
		text += fmt.Sprintf(", %d not submitted", n)
	}
	if r.counts.saved > r.counts.kept {
		text += fmt.Sprintf(" after %s", display.Duration(r.t.Now().Sub(r.started)))
	}
	r.println(text)
	return r.counts
}

func (r *reporter) setState(j *job, state jobState) {
	if j.state == submitted {
		r.counts.submitted--
		delete(r.followed, j)
	}
	j.state = state
	switch state {
	case submitted:
		r.counts.submitted++
	case saved:
		r.counts.saved++
	case failed:
		r.counts.failed++
	}
}

func (r *reporter) countNotSubmitted() int {
	return len(r.jobs) - r.counts.submitted - r.counts.saved - r.counts.failed
}

// printVideo prints a saved video's file, version, seed, ignored fields and warnings.
func (r *reporter) printVideo(label string, j *job) {
	details := fmt.Sprintf("%s, seed %s", j.video.Version, j.video.SeedString)
	if len(j.video.IgnoredFields) > 0 {
		details += "; ignored: " + strings.Join(j.video.IgnoredFields, ", ")
	}
	r.printEvent(label, fmt.Sprintf("%s (%s)", j.path, details))
	for _, warning := range j.video.Warnings {
		r.printEvent("warning", j.path+": "+warning.Message)
	}
}

// printLimit prints why requests wait, once for each kind of limit.
func (r *reporter) printLimit(kind, message string) {
	if !r.shownLimits[kind] {
		r.shownLimits[kind] = true
		r.printEvent("waiting", message)
	}
}

func (r *reporter) printEvent(label, text string) { r.println(fmt.Sprintf("    %-9s %s", label, text)) }

// println prints a line in place of the progress line.
func (r *reporter) println(line string) {
	if r.t.Live && r.lastProgress != "" {
		r.t.EraseLine()
		r.lastProgress = ""
	}
	fmt.Fprintln(r.t.Out, display.Clean(line))
	r.lastLineAt = r.t.Now()
}

// printProgress redraws the progress line. Off a terminal, it prints that line if nothing was printed for a while.
func (r *reporter) printProgress() {
	now := r.t.Now()
	if !r.t.Live && now.Sub(r.lastLineAt) < max(quietInterval, now.Sub(r.started)/10) {
		return
	}
	text := "    " + progressText(len(r.jobs), r.counts, r.followed, now)
	if text == r.lastProgress {
		return
	}
	if r.t.Live {
		r.t.EraseLine()
		fmt.Fprint(r.t.Out, display.Ellipsis(text, r.t.Width()-1)) // a line that wraps could not be erased
	} else {
		r.println(text)
	}
	r.lastProgress = text
}

// priceOf returns the exact price of n videos, such as "0.18 USD".
func priceOf(n int, each client.Amount) string {
	total := new(big.Rat)
	if price, valid := new(big.Rat).SetString(each.Amount); valid {
		total.Mul(price, big.NewRat(int64(n), 1))
	}
	decimals, _ := total.FloatPrec() // a multiple of a decimal number is one too
	return total.FloatString(max(decimals, 2)) + " " + each.Currency
}
