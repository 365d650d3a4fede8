package video

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

const traceback = `rank 0 on gpu-17: File "/var/lib/gangd/lanes/7/wan.py", line 3`

func TestFailure_PublicMessage(t *testing.T) {
	for _, code := range []string{
		CodeCancelled, CodeExpired, CodeInputText, CodeInputImage, CodeOutputFrames, CodeNotModerated,
		CodeRefused, CodeGeneration, CodeInfrastructure, CodeInvalidOutput, CodeStorage, "of_a_later_release",
	} {
		got := (&Failure{code, traceback}).PublicMessage()
		if got == "" || got != (&Failure{code, "another cause"}).PublicMessage() {
			t.Errorf("%s: %q depends on the cause", code, got)
		}
	}
}

func TestOutbox_OmitsInternalFailureMessage(t *testing.T) {
	w := newWorld(t)
	w.register(allEventsURL)
	id := w.mustCreate(request("a", "1", nil))
	w.runUntil(id, Running)
	w.gangs[id.GangID()].State = gang.Failed
	w.gangs[id.GangID()].Why = traceback
	w.step(GangUpdated{id, *w.gangs[id.GangID()]})
	w.restart() // the next leader sends the stored event, which has the same form as in earlier releases
	w.tick(0)
	w.settle()

	received := w.received[allEventsURL]
	var event payload
	if err := json.Unmarshal([]byte(received[len(received)-1].Body), &event); err != nil {
		t.Fatal(err)
	}
	if got := event.Data.Error; got == nil || *got != (Failure{CodeGeneration, "the model failed to generate the video"}) || event.Data.ID != id {
		t.Errorf("event body = %s, want the public message of generation_failed", received[len(received)-1].Body)
	}
	if cause := w.lastWritten[id].Failure.Message; !strings.Contains(cause, "gpu-17") {
		t.Errorf("the record lost the cause: %q", cause)
	}
}

func TestRecord_FilesExpireAtTheSecondThatClientsSee(t *testing.T) {
	r := Record{Expires: 5000_900}
	expiresAt := time.Unix(5000, 0)
	if r.FilesExpired(expiresAt.Add(-time.Nanosecond)) || !r.FilesExpired(expiresAt) || new(Record).FilesExpired(expiresAt) {
		t.Error("files must expire at expires_at, and only if it is set")
	}
	for now, want := range map[int64]int64{1000: 4600, 4000: 5000} {
		if got := r.ServedUntil(time.Unix(now, 5), time.Hour); !got.Equal(time.Unix(want, 0)) {
			t.Errorf("at %d: served until %d, want %d", now, got.Unix(), want)
		}
	}
}
