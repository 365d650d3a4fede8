package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/safetext"
)

const (
	maxMessageRunes = 600
	// maxNamedNodes is how many of a gang's nodes an event names.
	maxNamedNodes = 4
)

func (t *term) answer(ctx context.Context, q Query) (_ Report, err error) {
	a := t.handles.get(q.Allocation)
	switch {
	case a != nil && !a.isOn(q.Node):
		return Report{}, errUnknownAllocation
	case a != nil && a.read().gang != "":
	case q.Stopping:
		return Report{}, nil // if an earlier leader submitted a gang, the sweeper will find it
	default:
		a, err = t.attach(ctx, q)
		if err != nil {
			return Report{}, err
		}
	}
	state := a.update(func(s *attachmentState) {
		s.lastQuery = time.Now()
		s.logsStalled = q.LogsStalled
	})
	if t.Tenants()[a.namespace] != state.tenant {
		return Report{}, fmt.Errorf("namespace %q is no longer mapped to the tenant of gang %s, which is left as it is", a.namespace, state.gang)
	}
	if err := t.reporting.Acquire(ctx, 1); err != nil {
		return Report{}, err
	}
	defer t.reporting.Release(1)
	if q.Stopping {
		return t.reportStop(ctx, a.namespace, state)
	}
	api := t.clientFor(a.namespace, state.tenant, "")
	g, err := api.Gang(ctx, state.gang)
	if err != nil {
		return Report{}, err
	}
	a.update(func(s *attachmentState) { s.state = g.State })
	report := describe(g)
	if state.moveError != "" && !g.State.Terminal() {
		report.Topic += "/unmoved"
		report.Message += "; gangd cannot move this allocation: " + state.moveError
	}
	if q.Gang == g.ID {
		report.Cursor = q.Cursor
	}
	report.addOutput(ctx, api, g)
	report.redactOutput()
	report.Message = oneLine(report.Message)
	return report, nil
}

// redactOutput removes quotes of the gang's output from the task event, because Nomad shows events to users without
// the read-logs capability. It appends the whole final message to the task's log instead.
func (r *Report) redactOutput() {
	event := gang.WithoutQuotes(r.Message)
	if r.Done && event != r.Message {
		r.Stderr = fmt.Appendf(r.Stderr, "gangd  | %s\n", r.Message)
	}
	r.Message = event
}

// reportStop reports what happens to a gang whose handle is stopping. It cancels the gang immediately if its job was stopped.
func (t *term) reportStop(ctx context.Context, namespace string, state attachmentState) (Report, error) {
	tracked := t.gangs.get(state.gang)
	if tracked == nil || state.state.Terminal() {
		return Report{}, nil
	}
	versions, err := t.versions(ctx, namespace, tracked.Job)
	if err != nil {
		return Report{}, err
	}
	why, err := t.cancelIfWithdrawn(ctx, tracked, versions)
	if why != "" {
		return Report{Topic: "stop", Message: fmt.Sprintf("Gang %s is cancelled because the job was %s", state.gang, why)}, err
	}
	message := fmt.Sprintf("Gang %s continues without this task", state.gang)
	if state.moveReason != "" {
		message += ", which is replaced because " + state.moveReason
	}
	return Report{Topic: "stop", Message: message}, err
}

// addOutput adds the next page of the gang's logs, and ends the handle after the last page.
func (r *Report) addOutput(ctx context.Context, api Gangs, g client.Gang) {
	page := client.LogPage{Complete: true}
	if g.Attempt > 0 {
		var err error
		page, err = api.LogPage(ctx, g.ID, client.LogQuery{Cursor: r.Cursor})
		if err != nil {
			// Logs that stay unreadable must not keep the job from ending.
			page = client.LogPage{Cursor: r.Cursor, Complete: time.Since(time.UnixMilli(g.Times.Ended)) > time.Minute}
			if page.Complete && g.State.Terminal() {
				r.Stderr = fmt.Appendf(r.Stderr, "gangd  | this log may be incomplete (%v); for the rest, run: gangd logs %s\n", err, g.ID)
			}
		}
	}
	for _, line := range page.Lines {
		switch line.Kind {
		case client.LogStdout:
			r.Stdout = fmt.Appendf(r.Stdout, "rank %d | %s\n", line.Rank, line.Text)
		case client.LogStderr:
			r.Stderr = fmt.Appendf(r.Stderr, "rank %d | %s\n", line.Rank, line.Text)
		default:
			r.Stderr = fmt.Appendf(r.Stderr, "gangd  | rank %d %s: %s\n", line.Rank, line.Kind, line.Text)
		}
	}
	r.Cursor = page.Cursor
	r.More = page.More
	r.Done = g.State.Terminal() && page.Complete && !page.More
	r.Succeeded = g.State == client.Succeeded
}

// describe formats a gang's state as a task event.
func describe(g client.Gang) Report {
	var message string
	switch {
	case g.State == client.Succeeded && g.Artifact != nil:
		message = "succeeded; download its result with: gangd download " + g.ID + " PATH"
	case g.FinalCheckpoint != nil && !g.FinalCheckpoint.Shared:
		message = "succeeded; download its final checkpoint with: gangd download -checkpoint " + g.ID + " PATH"
	case g.State == client.Cancelled:
		message = withReason("was cancelled", g.Why)
	case g.State.Terminal():
		message = withReason(string(g.State), g.Why)
	case g.State == client.Launching || g.State == client.Running:
		message = withReason(fmt.Sprintf("is %s on %d GPUs of %s, attempt %d", g.State, g.Size(), describeNodes(g), g.Attempt), g.Reason)
	case g.Position > 0:
		message = withReason(fmt.Sprintf("is %s at position %d", g.State, g.Position), g.Reason)
	default:
		message = withReason("is "+string(g.State), cmp.Or(g.Reason, g.Why))
	}
	if g.Spec != nil && g.Spec.ImageWarning != "" {
		message += "; warning: " + g.Spec.ImageWarning
	}
	return Report{Gang: g.ID, Topic: fmt.Sprintf("%s/%d/%s", g.State, g.Attempt, g.Code), Message: "Gang " + g.ID + " " + message}
}

func withReason(state, reason string) string {
	if reason == "" {
		return state
	}
	return state + ": " + reason
}

func describeNodes(g client.Gang) string {
	if len(g.Lanes) == 0 || len(g.Lanes) > maxNamedNodes {
		return fmt.Sprintf("%d members", len(g.Members))
	}
	var names []string
	for _, member := range g.Lanes {
		names = append(names, member.NodeName)
	}
	return strings.Join(slices.Compact(names), ", ")
}

// reportError converts an error to a report. Only a refusal ends the handle. After any other error, the handle queries again.
func reportError(err error) Report {
	if _, refused := errors.AsType[refusal](err); refused {
		return Report{Topic: "refused", Message: oneLine("gangd refused the job: " + err.Error()), Done: true}
	}
	report := Report{Topic: "waiting", Message: oneLine("Waiting: " + err.Error())}
	if e, ok := errors.AsType[*client.Error](err); ok {
		report.RetryAfter = e.RetryAfter
		if e.Code == client.CodeNotLeading {
			return Report{}
		} else if e.Import != nil { // each submission itself waits briefly for the import, so no delay is needed
			report.Topic = "importing"
			report.RetryAfter = 0
		}
	}
	return report
}

func oneLine(message string) string {
	return fmt.Sprintf("%.*s", maxMessageRunes, safetext.Line(strings.ToValidUTF8(message, "?")))
}

// sourceLine matches the headings and quoted lines in the errors of a gang file.
var sourceLine = regexp.MustCompile(`(?m)^(request:\d+: .*| +\d* \|.*| *Expected here: .*)$`)

// withoutSource removes the quoted source lines from a gang file's errors, because the job's author never saw that file.
func withoutSource(message string) string {
	return cmp.Or(strings.Join(strings.Fields(sourceLine.ReplaceAllString(message, "")), " "), message)
}
