package command

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

const (
	// maxLogStreams is the number of log reads that an agent serves at once for one tenant.
	maxLogStreams = 8
	// tracebackTimeout bounds how long the request for a traceback delays a gang's updates.
	tracebackTimeout = 10 * time.Second
)

// selectLogs makes the follower stream the logs of gangs, which may be array elements.
func (f *follower) selectLogs(gangs []client.Gang) {
	if f.streamed = gangs[:min(len(gangs), maxLogStreams)]; len(gangs) > maxLogStreams {
		fmt.Fprintf(f.t.err, "Showing the logs of the first %d of %d gangs. For another: gangd logs -f ID\n", maxLogStreams, len(gangs))
	}
}

// streamLogs sends a gang's log until it ends. An error does not change the command's outcome.
func (f *follower) streamLogs(ctx context.Context, id string, send func(update)) {
	prefix, attempt := "", 1
	if len(f.streamed) > 1 {
		prefix = clean(id) + " "
	}
	for line, err := range f.c.Logs(ctx, id, client.LogQuery{}, true) {
		if err != nil {
			send(update{aside: fmt.Sprintf("warning: the logs are interrupted: %v\nTo read them: gangd logs -f %s", err, id)})
			return
		}
		if line.Attempt != attempt {
			attempt = line.Attempt
			send(update{aside: fmt.Sprintf("==> %sattempt %d", prefix, attempt)})
		}
		send(update{aside: prefix + formatLogLine(line, false)})
	}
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
