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

func TestDelete_IsPermanentInEveryState(t *testing.T) {
	for eventCount := range maxEvents {
		for _, crash := range []bool{false, true} {
			w := newWorld(t)
			id := w.mustCreate(request("a", "1", nil))
			for range eventCount {
				w.advance()
			}
			if resp, _ := w.delete(id); resp.Err != nil {
				t.Fatal(resp.Err)
			}
			if crash {
				w.restart()
				w.tick(0)
			}
			w.settle()
			if _, err := w.machine.View(id); !errors.Is(err, ErrNotFound) {
				t.Fatalf("the video is still visible after deletion at event %d: %v", eventCount, err)
			}
			w.checkSettled()
			if resp, _ := w.delete(id); !errors.Is(resp.Err, ErrNotFound) {
				t.Fatalf("second deletion = %v, want ErrNotFound", resp.Err)
			}
		}
	}
}

// The cancellation points include those at which the gang is being submitted, and is running.
func TestCancel_StopsTheGangFirstAtAnyPoint(t *testing.T) {
	outcomes := make(map[State]int)
	for eventCount := range maxEvents {
		for _, crash := range []bool{false, true} {
			w := newWorld(t)
			w.cfg.ChargeCancelled = crash
			w.restart()
			id := w.mustCreate(request("a", "1", nil))
			for range eventCount {
				w.advance()
			}
			resp, _ := w.cancel(id)
			if crash {
				w.restart()
				w.tick(0)
			}
			w.settle()
			r := w.lastWritten[id]
			outcomes[r.State]++
			if (r.State == Cancelled) != (resp.Err == nil) || resp.Err != nil && !errors.Is(resp.Err, ErrEnded) {
				t.Fatalf("cancellation at event %d returned %v, and the video is %s", eventCount, resp.Err, r.State)
			}
			if r.State == Cancelled && r.Cost != 0 && !crash || r.Cost > r.Plan.Cost {
				t.Errorf("cancellation at event %d costs %s, want at most the price, and 0 without ChargeCancelled", eventCount, r.Cost)
			}
			w.checkSettled()
			if again, _ := w.cancel(id); again.Replayed != (r.State == Cancelled) {
				t.Errorf("second cancellation = %+v, want a replay exactly if the video is cancelled", again)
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
	if resp := w.machine.tenants["a"]; resp.liveCount != 0 || resp.activeCount != 0 || resp.queued.Len() != 0 || resp.reservedCost != 0 {
		t.Errorf("%d unfinished, %d active, %d queued, %s reserved; want none", resp.liveCount, resp.activeCount, resp.queued.Len(), resp.reservedCost)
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
			t.Errorf("the record of a deleted %s video is %s, want it erased and without the prompt or secret", outcome, text)
		}
		w.checkAccounts()
	}
}
