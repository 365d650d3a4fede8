package follow

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/view"
	"github.com/gangd/gangd/internal/retry"
)

const (
	arrayPollInterval = time.Second
	// arrayRetryFactor multiplies the retry timeout of a request, to give how long the polling of an array may keep
	// failing. By default the result is a minute, as for the watch of a single gang.
	arrayRetryFactor = 4
)

// PollArray passes an array to send every second until it ends, or passes the error that stopped the polling. It polls
// because a stream for each element would exhaust the token's limit.
func PollArray(ctx context.Context, t *terminal.Terminal, c *client.Client, id string, send func(*client.Array, error)) {
	for reached := time.Now(); ; {
		a, err := c.Array(ctx, id)
		switch {
		case err == nil:
			send(&a, nil)
			reached = time.Now() // send waits for the reader of the output
		case time.Since(reached) > arrayRetryFactor*t.RetryTimeout:
			send(nil, err)
			return
		}
		if a.State.Terminal() || retry.Sleep(ctx, arrayPollInterval) != nil {
			return
		}
	}
}

// arrayWaitReason returns the reason why no element of an array is placed, or "".
func arrayWaitReason(a client.Array) (reason string) {
	for _, element := range a.Gangs {
		if element.State.Placed() {
			return ""
		}
		reason = cmp.Or(reason, element.Reason)
	}
	return reason
}

// applyArray prints what has changed, and reports whether the array has ended.
func (f *Follower) applyArray(g *followedGang, a client.Array) bool {
	g.State = a.State
	g.elements = a.Gangs
	g.ended = a.State.Terminal()
	reason := arrayWaitReason(a)
	current := phase{why: view.CountsText(a), reason: stableReason(reason)}
	if !g.ended {
		if current != g.printedPhase {
			g.printedPhase = current
			f.printStatus(g, view.WithReason(current.why, reason))
		}
		f.warnAboutPreemption(g)
		return false
	}
	f.print("==> %s %s: %s", a.ID, a.State, current.why)
	for _, element := range a.Gangs {
		if element.State == a.State && a.State != client.Succeeded {
			f.print("    first     %s: %s", element.ID, element.Why)
			f.print("    rerun     array = %q", view.UnsuccessfulIndexes(a))
			break
		}
	}
	if note := view.ArrayOutputNote(a); note != "" {
		f.print("    output    %s", note)
	}
	if slices.ContainsFunc(a.Gangs, func(element client.Gang) bool { return element.HasFinalCheckpoint(f.t.Now()) }) {
		f.print("    download  gangd download -checkpoint %s PATH", a.ID)
	}
	return true
}
