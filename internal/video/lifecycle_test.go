package video

import (
	"bytes"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func TestLifecycle_Succeeds(t *testing.T) {
	w := newWorld(t)
	w.register(allEventsURL)
	id := w.mustCreate(request("a", "1", nil))
	for _, state := range []State{Moderating, Scheduled, Running, Validating, Publishing, Succeeded} {
		w.runUntil(id, state)
	}
	w.settle()
	w.checkSettled()
	v, err := w.machine.View(id)
	if err != nil || v.Progress != 100 || v.Cost != v.Plan.Cost || v.Expires != v.Ended+w.cfg.Retention.Milliseconds() || v.Files == nil {
		t.Errorf("View = %+v, %v; want a complete, charged video with files and an expiry", v, err)
	}
}

func TestReview_WaitsForUnavailableModeration(t *testing.T) {
	for _, recovers := range []bool{true, false} {
		w := newWorld(t)
		w.forced["moderation"] = "is unavailable"
		id := w.mustCreate(request("a", "1", nil))
		reviews := 0
		for range 59 {
			reviews += len(w.tasks)
			w.settle()
			w.requireState(id, Moderating)
			w.tick(time.Minute)
		}
		if reviews < 30 || reviews > 59 {
			t.Errorf("moderation was called %d times in an hour, want 30 to 59", reviews)
		}
		if recovers {
			delete(w.forced, "moderation")
		}
		w.settle()
		w.tick(time.Minute)
		w.settle()
		if r := w.lastWritten[id]; recovers != (r.State == Succeeded) || !recovers && (r.State != Failed || r.Failure.Code != CodeNotModerated || r.Cost != 0) {
			t.Errorf("moderation recovers: %t, and the video is %s; want succeeded after a recovery, and otherwise failed at no cost", recovers, r.State)
		}
		w.checkSettled()
	}
}

func TestReview_StoreOutageOutlastsModerationWait(t *testing.T) {
	w := newWorld(t)
	w.forced["moderation"] = "cannot fetch the image"
	id := w.mustCreate(request("a", "1", nil))
	for range 90 {
		w.settle()
		w.tick(time.Minute)
	}
	w.requireState(id, Moderating)
	delete(w.forced, "moderation")
	w.tick(time.Minute)
	w.settle()
	w.requireState(id, Succeeded)
}

func TestLifecycle_IgnoresStaleInputsAfterTheEnd(t *testing.T) {
	w := newWorld(t)
	succeeded := w.mustCreate(request("a", "1", nil))
	w.settle()
	cancelled := w.mustCreate(request("a", "2", nil))
	w.runUntil(cancelled, Running)
	w.cancel(cancelled)
	w.settle()
	for _, id := range []ID{succeeded, cancelled} {
		before := w.kv[Key(id)]
		for _, row := range gang.Transitions() {
			w.step(GangUpdated{id, ganginfo.Status{Record: gang.Record{ID: id.GangID(), State: row.From, Artifact: &gang.Artifact{Key: "x"}}, Progress: &client.Progress{Step: 1, Steps: 2}}})
		}
		w.step(GangMissing{id, id.GangID()}, Reviewed{ID: id}, Started{id, id.GangID(), nil}, Started{id, id.GangID(), gang.Refuse("no")}, Stopped{id, id.GangID(), nil}, Stopped{id, id.GangID(), gang.ErrNotFound},
			Inspected{ID: id}, Published{ID: id}, Published{id, errUnavailable})
		w.settle()
		if after := w.kv[Key(id)]; !bytes.Equal(before, after) {
			t.Errorf("stale inputs changed the record from %s to %s", before, after)
		}
	}
	w.checkSettled()
}

func TestLifecycle_PreemptionIsNotAFailure(t *testing.T) {
	w := newWorld(t)
	w.steps = 100
	id := w.mustCreate(request("a", "1", nil))
	progress := 0
	for range 3 * infraRetries {
		w.runUntil(id, Running)
		for range 6 {
			w.tick(progressInterval)
			w.advance()
		}
		w.forced["the gang"] = "is preempted"
		w.runUntil(id, Scheduled)
		delete(w.forced, "the gang")
		if w.lastWritten[id].Progress < progress {
			t.Fatalf("a preemption lowered the progress from %d %% to %d", progress, w.lastWritten[id].Progress)
		}
		progress = w.lastWritten[id].Progress
	}
	w.settle()
	w.checkSettled()
	w.requireState(id, Succeeded)
	if progress == 0 || w.lastWritten[id].Attempt != 3*infraRetries+1 || len(w.specs) != 1 {
		t.Errorf("progress %d %%, after %d attempts of %d gangs; want some progress, and one gang with an attempt per preemption", progress, w.lastWritten[id].Attempt, len(w.specs))
	}
}

func TestLifecycle_ExpiresAtDeadline(t *testing.T) {
	for _, state := range []State{Moderating, Scheduled, Running, Validating, Publishing} {
		w := newWorld(t)
		id := w.mustCreate(request("a", "1", func(r *Request) { r.DeadlineSeconds = 60 }))
		w.runUntil(id, state)
		w.tick(59 * time.Second)
		w.requireState(id, state)
		w.tick(time.Second)
		w.settle()
		want := Expired
		if state == Publishing {
			want = Succeeded
		}
		w.requireState(id, want)
		w.checkSettled()
	}
}

func TestLifecycle_ContinuesAfterClockIsSetBack(t *testing.T) {
	w := newWorld(t)
	w.forced["moderation"] = "is unavailable"
	id := w.mustCreate(request("a", "1", nil))
	w.settle()
	w.now = w.now.Add(-24 * time.Hour)
	delete(w.forced, "moderation")
	w.tick(0)
	w.tick(2 * minRetryDelay)
	w.settle()
	w.requireState(id, Succeeded)
}

func TestLifecycle_FailsAfterLongBlobStoreOutage(t *testing.T) {
	for what, forced := range map[string]string{"the blob store": "is unavailable", "the video": "cannot be read"} {
		w := newWorld(t)
		w.forced[what] = forced
		id := w.mustCreate(request("a", "1", nil))
		w.settle()
		state := w.lastWritten[id].State
		w.tick(storageWait - time.Minute)
		w.settle()
		w.requireState(id, state)
		w.tick(2 * time.Minute)
		w.settle()
		w.requireState(id, Failed)
		if r := w.lastWritten[id]; r.Failure.Code != CodeStorage || r.Cost != 0 {
			t.Errorf("when %s %s, failure = %+v; want storage_unavailable at no cost", what, forced, r.Failure)
		}
		delete(w.forced, what)
		w.tick(time.Minute)
		w.settle()
		w.checkSettled()
	}
}

// A gang can go missing if Consul is restored from a backup, for example.
func TestLifecycle_ResubmitsMissingGang(t *testing.T) {
	for _, cancelled := range []bool{false, true} {
		w := newWorld(t)
		id := w.mustCreate(request("a", "1", nil))
		w.runUntil(id, Running)
		delete(w.gangs, id.GangID())
		want := Succeeded
		if cancelled {
			w.cancel(id)
			want = Cancelled
		}
		w.step(GangMissing{id, id.GangID()})
		w.settle()
		w.requireState(id, want)
		w.checkSettled()
	}
}
