package video

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

// maxEvents exceeds the number of simulated events in a video's lifecycle.
const maxEvents = 60

func TestDelete_IsPermanentAtAnyPoint(t *testing.T) {
	for moment := range maxEvents {
		for _, crash := range []bool{false, true} {
			w := newWorld(t)
			id := w.mustCreate(request("a", "1", nil))
			for range moment {
				w.advance()
			}
			if a, _ := w.delete(id); a.Err != nil {
				t.Fatal(a.Err)
			}
			if crash {
				w.restart()
				w.tick(0)
			}
			w.settle()
			if _, err := w.machine.View(id); !errors.Is(err, ErrNotFound) {
				t.Fatalf("the video is still visible after deletion at event %d: %v", moment, err)
			}
			w.checkEnd()
			if a, _ := w.delete(id); !errors.Is(a.Err, ErrNotFound) {
				t.Fatalf("deleted twice: %v", a.Err)
			}
		}
	}
}

// The cancellation points include those at which the gang is being submitted, and is running.
func TestCancel_StopsTheGangFirstAtAnyPoint(t *testing.T) {
	outcomes := make(map[State]int)
	for moment := range maxEvents {
		for _, crash := range []bool{false, true} {
			w := newWorld(t)
			w.cfg.ChargeCancelled = crash
			w.restart()
			id := w.mustCreate(request("a", "1", nil))
			for range moment {
				w.advance()
			}
			a, _ := w.cancel(id)
			if crash {
				w.restart()
				w.tick(0)
			}
			w.settle()
			r := w.last[id]
			outcomes[r.State]++
			if (r.State == Cancelled) != (a.Err == nil) || a.Err != nil && !errors.Is(a.Err, ErrEnded) {
				t.Fatalf("cancellation at event %d returned %v, and the video is %s", moment, a.Err, r.State)
			}
			if r.State == Cancelled && r.Cost != 0 && !crash || r.Cost > r.Plan.Cost {
				t.Errorf("cancellation at event %d costs %s", moment, r.Cost)
			}
			w.checkEnd()
			if again, _ := w.cancel(id); again.Replayed != (r.State == Cancelled) {
				t.Errorf("cancelled again: %+v", again)
			}
		}
	}
	if outcomes[Cancelled] < maxEvents/4 || outcomes[Succeeded] < maxEvents/4 || len(outcomes) != 2 {
		t.Errorf("the cancellation points do not cover the lifecycle: %v", outcomes)
	}
}

func TestCancel_LeaksNoTenantSlots(t *testing.T) {
	w := newWorld(t)
	w.cfg.Limits = map[string]Limits{"a": {Live: 8, Active: 2}}
	w.cfg.MaxEnded = 4
	w.restart()
	for i := range 1000 {
		id := w.mustCreate(request("a", fmt.Sprint(i), nil))
		for range i % 23 {
			w.advance()
		}
		w.cancel(id)
		if i%6 == 5 {
			w.settle()
			w.tick(time.Second)
		}
	}
	w.settle()
	if a := w.machine.tenants["a"]; a.live != 0 || a.active != 0 || a.waiting.Len() != 0 || a.reservedCost != 0 {
		t.Errorf("%d unfinished, %d active, %d queued, %s reserved; want none", a.live, a.active, a.waiting.Len(), a.reservedCost)
	}
	w.requireState(w.mustCreate(request("a", "last", nil)), Moderating)
}

func TestDelete_RemovesPromptFromRecord(t *testing.T) {
	for outcome, forced := range map[State][2]string{
		Succeeded: {"the video", "is valid"}, Rejected: {"moderation", "flags"}, Failed: {"the gang", "fails"},
	} {
		w := newWorld(t)
		w.forced[forced[0]] = forced[1]
		id := w.mustCreate(request("a", "1", func(r *Request) {
			r.Negative = "a sea of people"
			r.Metadata = map[string]string{"for": "a sea"}
			r.Webhook = "https://a sea"
		}))
		w.settle()
		w.tick(time.Second) // lets its cleanup run
		w.requireState(id, outcome)
		w.delete(id)
		w.settle()
		if text := string(w.kv[Key(id)]); strings.Contains(text, "sea") || strings.Contains(text, "whsec") || !strings.Contains(text, `"erased":true`) {
			t.Errorf("the record of a deleted %s video is %s", outcome, text)
		}
		w.checkAccounts()
	}
}
