package follow

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/logstream"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/gang"
)

// tracebackTimeout limits how long the request for a traceback delays a gang's updates.
const tracebackTimeout = 10 * time.Second

// SelectLogs makes the follower stream the logs of gangs, which may be array elements.
func (f *Follower) SelectLogs(gangs []client.Gang) { f.streamed = gangs }

func (f *Follower) newLogPrinter() logstream.Printer {
	style := logstream.Style{Gangs: len(f.streamed) > 1, Attempts: true}
	if f.Program == nil {
		return logstream.NewPrinter(f.t, f.t.Err, f.t.Err, f.t.Err, style)
	}
	style.Bare = !slices.ContainsFunc(f.streamed, hasSeveralRanks)
	return logstream.NewPrinter(f.Program, f.Program.Out, f.Program.Err, f.Program.Err, style)
}

// hasSeveralRanks reports whether a gang may have more than one rank. The template is unknown here, so it assumes one
// rank per GPU unless the gang sets processes.
func hasSeveralRanks(g client.Gang) bool {
	if g.Spec == nil {
		return g.GPUs > 1
	}
	if len(g.Spec.Elastic) > 0 {
		return true
	}
	if o := g.Spec.Overrides; o != nil && o.Processes == "node" {
		return g.GPUs > g.PerNode
	}
	return g.GPUs > 1
}

// streamLogs sends the logs of a gang or array, if they are selected. After an error, the gangs are still followed to their end.
func (f *Follower) streamLogs(ctx context.Context, id string, send func(update)) *logstream.Streams {
	streams := logstream.NewStreams(f.Client, f.logLimits, client.LogQuery{})
	streams.RetryOutages = true
	var warn, noteOutage sync.Once
	deliver := func(p logstream.Delivery) {
		if p.Err == nil {
			send(update{id: p.Gang, page: &p.Page})
			return
		}
		if p.Retrying {
			noteOutage.Do(func() { send(update{notice: fmt.Sprintf("warning: the logs are delayed, retrying: %v", p.Err)}) })
			return
		}
		warn.Do(func() {
			send(update{
				notice:  fmt.Sprintf("warning: the logs are interrupted: %v\nTo read them: gangd logs -f %s", p.Err, id),
				logsErr: fmt.Errorf("the output is incomplete: %w\nTo read it: gangd logs %s", p.Err, id),
			})
		})
	}
	for _, g := range f.streamed {
		if view.GroupID(g) == id {
			streams.StartAtFirstAttempt(ctx, g, deliver)
		}
	}
	return streams
}

// printPage prints a page of a gang's log. It returns an error only if the program's output cannot be written.
func (f *Follower) printPage(id string, page client.LogPage) error {
	f.eraseStatus()
	if f.Program != nil && len(f.streamed) == 1 {
		page.Lines = slices.DeleteFunc(slices.Clone(page.Lines), repeatsOutcome)
	}
	err := f.logs.Print(id, page)
	if err != nil && f.Program != nil {
		return fmt.Errorf("write the program's output: %w", err)
	}
	f.logsErr = cmp.Or(f.logsErr, err, f.logs.MissingLines())
	return nil
}

// ExitCode returns code, unless that is 0 and log lines were lost. It reports any such loss as an error.
func (f *Follower) ExitCode(ctx context.Context, code int) int {
	if f.logsErr == nil {
		return code
	}
	return cmp.Or(code, cmdline.Fail(ctx, f.t, f.logsErr))
}

// finishLogs leaves the unfinished lines on the screen, and the cursor below them.
func (f *Follower) finishLogs() {
	f.eraseStatus()
	_ = f.logs.Finish() // the outcome of the gangs matters more than their progress bars
	f.logs.Interrupt()
}

// runDetails matches what differs between two runs of one crash: allocation IDs, addresses, times and process IDs.
var runDetails = regexp.MustCompile(`[0-9a-f-]{36}|0x[0-9a-f]+|\d+`)

// FormatFailure formats a rank's failure. It omits a traceback that was already shown, or that is part of the streamed
// log.
func (f *Follower) FormatFailure(id string, failure client.RankFailure) string {
	command := fmt.Sprintf("gangd logs -failure -attempt %d %s", failure.Attempt, id)
	if slices.ContainsFunc(f.streamed, func(g client.Gang) bool { return g.ID == id }) {
		failure.Traceback = []string{"The traceback is in the log. To see it alone: " + command}
	} else if _, shown := f.tracebacks.LoadOrStore(runDetails.ReplaceAllString(strings.Join(failure.Traceback, "\n"), ""), true); shown {
		failure.Traceback = []string{"The traceback is like an earlier one. To see it: " + command}
	}
	return logstream.FormatFailure(id, failure)
}

// earlyFailure finds the first traceback of a gang or array that has not ended.
type earlyFailure struct {
	done   bool
	format logstream.FailureFormat
	// examined holds each gang's count of failures when its logs were last requested.
	examined map[string]int
}

// report sends the traceback, once. It makes at most one request for each update.
func (e *earlyFailure) report(ctx context.Context, c *client.Client, gangs []client.Gang, send func(update)) {
	for _, g := range gangs {
		stopping := (g.State == client.Recovering || g.State == client.Stopping) && !view.IsHeld(g) // its logs are incomplete
		if failures, seen := e.examined[g.ID]; e.done || stopping || !logstream.HasFailed(g) || seen && failures == g.Failures {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, tracebackTimeout)
		text := logstream.Traceback(ctx, c, g, e.format)
		cancel()
		e.examined[g.ID] = g.Failures
		e.done = text != ""
		if e.done {
			send(update{notice: fmt.Sprintf("\n%s\nTo stop here: gangd cancel %s\n", text, view.GroupID(g))})
		}
		return
	}
}

// repeatsOutcome matches gangd's notices of a rank's end, which the follower reports with the attempt.
func repeatsOutcome(line client.LogLine) bool {
	return line.Kind == string(gang.LogFailed) || line.Kind == string(gang.LogKilled)
}
