package command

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
)

// tracebackTimeout bounds how long the request for a traceback delays a gang's updates.
const tracebackTimeout = 10 * time.Second

// selectLogs makes the follower stream the logs of gangs, which may be array elements.
func (f *follower) selectLogs(gangs []client.Gang) { f.streamed = gangs }

func (f *follower) newLogPrinter() logPrinter {
	style := logStyle{gangs: len(f.streamed) > 1, attempts: true}
	if f.program == nil {
		return newLogPrinter(f.t, f.t.err, f.t.err, f.t.err, style)
	}
	style.bare = !slices.ContainsFunc(f.streamed, hasSeveralRanks)
	return newLogPrinter(f.program, f.program.out, f.program.err, f.program.err, style)
}

// hasSeveralRanks assumes one rank per GPU unless the gang sets processes, because the template is not known.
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
func (f *follower) streamLogs(ctx context.Context, id string, send func(update)) *logStreams {
	streams := newLogStreams(f.c, f.logLimits, client.LogQuery{})
	streams.patient = true
	var warn, noteOutage sync.Once
	deliver := func(p logDelivery) {
		if p.err == nil {
			send(update{id: p.gang, page: &p.page})
			return
		}
		if p.retrying {
			noteOutage.Do(func() { send(update{aside: fmt.Sprintf("warning: the logs are delayed, retrying: %v", p.err)}) })
			return
		}
		warn.Do(func() {
			send(update{
				aside:   fmt.Sprintf("warning: the logs are interrupted: %v\nTo read them: gangd logs -f %s", p.err, id),
				logsErr: fmt.Errorf("the output is incomplete: %w\nTo read it: gangd logs %s", p.err, id),
			})
		})
	}
	for _, g := range f.streamed {
		if groupID(g) == id {
			streams.startAtFirstAttempt(ctx, g, deliver)
		}
	}
	return streams
}

// printPage returns an error only if the program's output cannot be written.
func (f *follower) printPage(id string, page client.LogPage) error {
	f.eraseStatus()
	if f.program != nil && len(f.streamed) == 1 {
		page.Lines = slices.DeleteFunc(slices.Clone(page.Lines), repeatsOutcome)
	}
	err := f.logs.print(id, page)
	if err != nil && f.program != nil {
		return fmt.Errorf("write the program's output: %w", err)
	}
	f.logsErr = cmp.Or(f.logsErr, err, f.logs.missingLines())
	return nil
}

// checkLogs returns the command's exit code, which is not 0 if lines were not printed.
func (f *follower) checkLogs(ctx context.Context, code int) int {
	if f.logsErr == nil {
		return code
	}
	return cmp.Or(code, f.t.fail(ctx, f.logsErr))
}

// finishLogs leaves the unfinished lines on the screen, and the cursor below them.
func (f *follower) finishLogs() {
	f.eraseStatus()
	_ = f.logs.finish() // the outcome of the gangs matters more than their progress bars
	f.logs.interrupt()
}

// runDetails matches what differs between two runs of one crash: allocation IDs, addresses, times and process IDs.
var runDetails = regexp.MustCompile(`[0-9a-f-]{36}|0x[0-9a-f]+|\d+`)

// formatFailure leaves out a traceback that the command has shown before, or streams with the log.
func (f *follower) formatFailure(id string, failure client.RankFailure) string {
	command := fmt.Sprintf("gangd logs -failure -attempt %d %s", failure.Attempt, id)
	if slices.ContainsFunc(f.streamed, func(g client.Gang) bool { return g.ID == id }) {
		failure.Traceback = []string{"The traceback is in the log. To see it alone: " + command}
	} else if _, shown := f.tracebacks.LoadOrStore(runDetails.ReplaceAllString(strings.Join(failure.Traceback, "\n"), ""), true); shown {
		failure.Traceback = []string{"The traceback is like an earlier one. To see it: " + command}
	}
	return formatFailure(id, failure)
}

// earlyFailure finds the first traceback of a gang or array that has not ended.
type earlyFailure struct {
	done   bool
	format failureFormat
	// examined holds each gang's count of failures when its logs were last requested.
	examined map[string]int
}

// report sends the traceback, once. It makes at most one request for each update.
func (e *earlyFailure) report(ctx context.Context, c *client.Client, gangs []client.Gang, send func(update)) {
	for _, g := range gangs {
		stopping := (g.State == client.Recovering || g.State == client.Stopping) && !isHeld(g) // its logs are incomplete
		if failures, seen := e.examined[g.ID]; e.done || stopping || !hasFailed(g) || seen && failures == g.Failures {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, tracebackTimeout)
		text := traceback(ctx, c, g, e.format)
		cancel()
		if e.examined[g.ID], e.done = g.Failures, text != ""; e.done {
			send(update{aside: fmt.Sprintf("\n%s\nTo stop here: gangd cancel %s\n", text, groupID(g))})
		}
		return
	}
}
