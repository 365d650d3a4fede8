package video

import (
	"bytes"
	"errors"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

var errUnavailable = errors.New("unavailable")

// perform executes a task, and returns its result. A task whose response is lost has still taken effect.
func (w *world) perform(a Action) Input {
	switch a := a.(type) {
	case Review:
		verdict := Verdict{Stage: "input", At: w.now.UnixMilli()}
		switch w.outcome("moderation", "passes", "is unavailable", "flags") {
		case "is unavailable":
			return Reviewed{ID: a.ID, Err: ErrNotModerated}
		case "cannot fetch the image":
			return Reviewed{ID: a.ID, Err: ErrStoreOutage}
		case "flags":
			verdict.Flagged = true
		}
		return Reviewed{ID: a.ID, Verdict: verdict}
	case StartGang:
		return Started{a.ID, a.Gang, w.submit(a)}
	case StopGang:
		return Stopped{a.ID, a.Gang, w.stop(a.Gang)}
	case RenderTests:
		w.createTests(a)
		return nil
	case Inspect:
		return w.inspect(a)
	case Send:
		return Sent{a.Delivery.ID, w.deliver(a)}
	}
	outcome := w.outcome("the blob store", "succeeds", "succeeds but the response is lost", "is unavailable")
	if outcome != "is unavailable" {
		w.store(a)
	}
	var err error
	if outcome != "succeeds" {
		err = errUnavailable
	}
	switch a := a.(type) {
	case Publish:
		return Published{a.ID, err}
	case Erase:
		return Erased{a.ID, err}
	case Archive:
		return Archived{a.Record.ID, err}
	}
	return nil
}

// store applies a task's effect to the blob store. An erased video cannot be published later.
func (w *world) store(a Action) {
	switch a := a.(type) {
	case Publish:
		if _, erased := w.published[a.ID]; !erased {
			w.published[a.ID] = true
		}
	case Erase:
		w.published[a.ID] = false
		delete(w.archive, a.ID)
	case Archive:
		w.archive[a.Record.ID] = a.Record
	}
}

func (w *world) submit(a StartGang) error {
	outcome := w.outcome("the scheduler", "accepts", "accepts but the response is lost", "is unavailable", "refuses")
	spec := gang.Encode(a.Spec)
	if known := w.specs[a.Gang]; known != nil && !bytes.Equal(known, spec) {
		w.t.Fatalf("the gang spec of %s changed to %s from %s", a.ID, spec, known)
	}
	switch {
	case outcome == "is unavailable":
		return errUnavailable
	case w.gangs[a.Gang] == nil && outcome == "refuses":
		return gang.Refuse("no node has so many GPUs")
	case w.gangs[a.Gang] == nil:
		w.specs[a.Gang] = spec
		w.gangs[a.Gang] = &ganginfo.Status{Record: gang.Record{ID: a.Gang, State: gang.Queued}, Spec: &a.Spec}
	}
	w.changedGangs = append(w.changedGangs, a.Gang)
	if outcome == "accepts but the response is lost" {
		return errUnavailable
	}
	return nil
}

func (w *world) stop(id gang.ID) error {
	g := w.gangs[id]
	switch {
	case w.outcome("the scheduler", "accepts", "is unavailable") == "is unavailable":
		return errUnavailable
	case g == nil:
		return gang.ErrNotFound
	case g.State.Terminal():
		return gang.ErrTerminal
	}
	g.Target = gang.Cancelled
	return nil
}

func (w *world) inspect(a Inspect) Input {
	in := Inspected{ID: a.ID, Files: a.Output, Verdict: Verdict{Stage: "output", At: w.now.UnixMilli()}}
	if w.renderer != nil {
		return w.renderer.inspect(in, a.Gang)
	}
	switch w.outcome("the video", "is valid", "is invalid", "is flagged", "cannot be read", "is not moderated") {
	case "is invalid":
		in.Failure = &Failure{CodeInvalidOutput, "all of it is black"}
	case "is flagged":
		in.Verdict.Flagged = true
	case "cannot be read":
		in.Err = errUnavailable
	case "is not moderated":
		in.Err = ErrNotModerated
	}
	return in
}

func (w *world) deliver(a Send) SendResult {
	outcome := w.outcome(a.URL, "receives", "receives but the response is lost", "is down", "is busy")
	switch outcome {
	case "is down":
		return SendResult{Status: 503, Err: "no"}
	case "is gone":
		return SendResult{Status: 410, Gone: true}
	case "is busy":
		return SendResult{Busy: true}
	}
	for _, before := range w.received[a.URL] {
		if before.Video == a.Delivery.Video && (before.Type == a.Delivery.Type) != (before.Event == a.Delivery.Event) {
			w.t.Fatalf("%s of %s has event ID %s, and an earlier delivery had %s; want one ID per event type", a.Delivery.Type, a.Delivery.Video, a.Delivery.Event, before.Event)
		}
	}
	w.received[a.URL] = append(w.received[a.URL], a.Delivery)
	return SendResult{Status: 200, Delivered: outcome == "receives"}
}

// advanceGang moves a gang one step forward, in place of the scheduler.
func (w *world) advanceGang(id gang.ID) {
	g := w.gangs[id]
	switch {
	case g.State.Terminal():
		return
	case g.Target != "":
		g.State = gang.Cancelled
	case g.State == gang.Queued:
		g.State = gang.Running
		g.Attempt++
	case w.renderer != nil:
		w.renderer.run(g)
	default:
		w.advanceRunningGang(g)
	}
	w.changedGangs = append(w.changedGangs, id)
}

func (w *world) advanceRunningGang(g *ganginfo.Status) {
	done := 0
	if g.Progress != nil {
		done = g.Progress.Step
	}
	g.GPUMillis += 1500
	switch outcome := w.outcome("the gang", "steps", "is preempted", "loses its progress", "fails", "is stopped by an operator"); {
	case outcome == "is preempted":
		g.State = gang.Queued
	case outcome == "loses its progress":
		g.State = gang.Queued
		g.Progress = nil
		g.Failures++
	case outcome == "fails":
		g.State = gang.Failed
		g.Why = "out of memory"
		g.AddAttempt(gang.Attempt{N: g.Attempt, Party: gang.PartyGang})
	case outcome == "is stopped by an operator":
		g.State = gang.Cancelled
	case done == w.steps:
		g.State = gang.Succeeded
		g.Artifact = &gang.Artifact{Key: "artifacts/" + string(g.ID) + "/x.mp4"}
	default:
		g.Progress = &client.Progress{Step: done + 1, Steps: w.steps}
	}
}
