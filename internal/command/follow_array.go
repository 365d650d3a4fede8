package command

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/retry"
)

const (
	arrayPollInterval = time.Second
	// arrayPatience times a request's retry timeout is the minute for which a single gang's watch reconnects.
	arrayPatience = 4
)

// pollArray follows a whole array, because a stream for each element would exhaust the token's limit.
func (f *follower) pollArray(ctx context.Context, id string, send func(update)) {
	for reached := time.Now(); ; {
		a, err := f.c.Array(ctx, id)
		switch {
		case err == nil:
			send(update{id: id, array: &a})
			reached = time.Now() // send waits for the reader of the output
		case time.Since(reached) > arrayPatience*f.t.patience:
			send(update{id: id, err: err})
			return
		}
		if a.State.Terminal() || retry.Sleep(ctx, arrayPollInterval) != nil {
			return
		}
	}
}

// arrayWaitReason says why no element of an array is placed, or returns "".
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
func (f *follower) applyArray(g *followed, a client.Array) bool {
	g.State, g.elements, g.ended = a.State, a.Gangs, a.State.Terminal()
	reason := arrayWaitReason(a)
	now := phase{why: countsText(a), reason: gist(reason)}
	if !g.ended {
		if now != g.said {
			g.said = now
			f.say(g, withReason(now.why, reason))
		}
		f.warnOfPreemption(g)
		return false
	}
	f.print("==> %s %s: %s", a.ID, a.State, now.why)
	for _, element := range a.Gangs {
		if element.State == a.State && a.State != client.Succeeded {
			f.print("    first     %s: %s", element.ID, element.Why)
			f.print("    rerun     array = %q", unsuccessfulIndexes(a))
			break
		}
	}
	if note := arrayOutputNote(a); note != "" {
		f.print("    output    %s", note)
	}
	if slices.ContainsFunc(a.Gangs, func(element client.Gang) bool { return element.HasFinalCheckpoint(f.t.now()) }) {
		f.print("    download  gangd download -checkpoint %s PATH", a.ID)
	}
	return true
}
