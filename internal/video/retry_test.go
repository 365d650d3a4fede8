package video

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

func TestRetry_IdenticalRefusedRequestsGetDistinctVideos(t *testing.T) {
	for _, failover := range []bool{false, true} {
		w := newWorld(t)
		w.cfg.Limits = map[string]Limits{"": {Live: 2}}
		w.restart()
		videos := make(map[ID]bool)
		for round, pending := 0, 5; pending > 0 && round < 5; round++ {
			for i := range pending {
				r := request("a", fmt.Sprint(round, i), func(r *Request) { r.Prompt = "the same sea" })
				if a, _ := w.call(func(reply int) Input { return Create{Record: r, Retry: round > 0, Keyless: true, ReplyID: reply} }); a.Err == nil {
					videos[a.Video.ID] = true
					pending--
				}
			}
			for w.advance() {
			}
			if failover {
				w.restart()
			}
		}
		if len(videos) != 5 {
			t.Errorf("failover %t: %d distinct videos", failover, len(videos))
		}
	}
}

func TestRefusalsAreBoundedAndExpire(t *testing.T) {
	var r refusals
	now := noon.UnixMilli()
	r.add("first", now)
	if r.recent("other", now) {
		t.Error("a refusal counts for another request")
	}
	for i := range 3 * maxRefusals {
		r.add(fmt.Sprint(i), now)
	}
	if len(r.bySum) > maxRefusals || !r.recent("first", now) || r.recent("first", now+retryWindow.Milliseconds()) {
		t.Errorf("%d entries, overflow at %d", len(r.bySum), r.overflow)
	}
}

func TestRetry_RequestsRefusedByAnotherAgentGetDistinctVideos(t *testing.T) {
	w := newWorld(t)
	w.restart()
	for i := range 3 {
		r := request("a", fmt.Sprint(i), func(r *Request) { r.Prompt = "the same sea" })
		if a, _ := w.call(func(reply int) Input { return Create{Record: r, Retry: true, Keyless: true, ReplyID: reply} }); a.Err != nil || a.Replayed {
			t.Errorf("take %d: replayed %t, error %v", i, a.Replayed, a.Err)
		}
	}
}

func TestRetry_WithIdempotencyKey(t *testing.T) {
	w := newWorld(t)
	first := request("a", "1", nil)
	id := w.mustCreate(first)
	again := func(r Record, wantErr error) {
		t.Helper()
		if a, _ := w.create(r); !errors.Is(a.Err, wantErr) || wantErr == nil && (a.Video.ID != id || !a.Replayed) {
			t.Errorf("%v, replayed: %t, %v", a.Video.ID, a.Replayed, a.Err)
		}
	}
	other := request("a", "1", func(r *Request) { r.Prompt = "a sea, at night" })
	again(first, nil)
	again(other, ErrKeyTaken)
	w.restart()
	again(first, nil)
	w.settle()
	again(first, nil)
	again(other, ErrKeyTaken)
	w.delete(id)
	again(first, ErrKeyTaken)
	w.settle()
	w.tick(deletedKeyTTL - time.Minute)
	again(first, ErrKeyTaken)
	w.tick(2 * time.Minute)
	if w.machine.Has(id) || w.kv[Key(id)] != nil {
		t.Error("the deleted video's record is never removed")
	}
	if b := w.mustCreate(request("b", "1", nil)); b == id {
		t.Error("two tenants got the same video ID")
	}
}

// SDKs retry a request that got no response, and send no idempotency key.
func TestRetry_WithoutKeyCreatesOneVideo(t *testing.T) {
	w := newWorld(t)
	createKeyless := func(key string, again bool) Response {
		r := request("a", key, func(r *Request) { r.Prompt = "the same sea" })
		a, _ := w.call(func(reply int) Input { return Create{Record: r, Retry: again, ReplyID: reply} })
		return a
	}
	first := createKeyless("x", false)
	if a := createKeyless("y", true); a.Video.ID != first.Video.ID || !a.Replayed {
		t.Errorf("a retry created %s in addition to %s", a.Video.ID, first.Video.ID)
	}
	second := createKeyless("z", false)
	if second.Replayed || second.Video.ID == first.Video.ID {
		t.Error("two identical first attempts got the same video")
	}
	w.tick(retryWindow)
	if a := createKeyless("late", true); a.Replayed {
		t.Error("a retry matched a request outside the retry window")
	}
}
