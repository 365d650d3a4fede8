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
				if resp, _ := w.call(func(reply int) Input { return Create{Record: r, Retry: round > 0, Keyless: true, ReplyID: reply} }); resp.Err == nil {
					videos[resp.Video.ID] = true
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
			t.Errorf("failover %t: %d distinct videos, want 5", failover, len(videos))
		}
	}
}

func TestRefusals_AreBoundedAndExpire(t *testing.T) {
	var r refusals
	now := noon.UnixMilli()
	r.add("first", now)
	if r.hasRecent("other", now) {
		t.Error("a refusal counts for another request")
	}
	for i := range 3 * maxRefusals {
		r.add(fmt.Sprint(i), now)
	}
	if len(r.bySum) > maxRefusals || !r.hasRecent("first", now) || r.hasRecent("first", now+retryWindow.Milliseconds()) {
		t.Errorf("%d entries, overflow at %d; want at most maxRefusals, and the first refusal to count until retryWindow has passed", len(r.bySum), r.overflowAt)
	}
}

func TestRetry_RequestsRefusedByAnotherAgentGetDistinctVideos(t *testing.T) {
	w := newWorld(t)
	w.restart()
	for i := range 3 {
		r := request("a", fmt.Sprint(i), func(r *Request) { r.Prompt = "the same sea" })
		if resp, _ := w.call(func(reply int) Input { return Create{Record: r, Retry: true, Keyless: true, ReplyID: reply} }); resp.Err != nil || resp.Replayed {
			t.Errorf("request %d: replayed = %t, error %v; want a new video", i, resp.Replayed, resp.Err)
		}
	}
}

func TestRetry_WithIdempotencyKey(t *testing.T) {
	w := newWorld(t)
	first := request("a", "1", nil)
	id := w.mustCreate(first)
	checkRetry := func(r Record, wantErr error) {
		t.Helper()
		if resp, _ := w.create(r); !errors.Is(resp.Err, wantErr) || wantErr == nil && (resp.Video.ID != id || !resp.Replayed) {
			t.Errorf("the retry returned video %v, replayed = %t, error %v; want the original video or the expected error", resp.Video.ID, resp.Replayed, resp.Err)
		}
	}
	other := request("a", "1", func(r *Request) { r.Prompt = "a sea, at night" })
	checkRetry(first, nil)
	checkRetry(other, ErrKeyTaken)
	w.restart()
	checkRetry(first, nil)
	w.settle()
	checkRetry(first, nil)
	checkRetry(other, ErrKeyTaken)
	w.delete(id)
	checkRetry(first, ErrKeyTaken)
	w.settle()
	w.tick(deletedKeyTTL - time.Minute)
	checkRetry(first, ErrKeyTaken)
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
	createKeyless := func(key string, isRetry bool) Response {
		r := request("a", key, func(r *Request) { r.Prompt = "the same sea" })
		resp, _ := w.call(func(reply int) Input { return Create{Record: r, Retry: isRetry, ReplyID: reply} })
		return resp
	}
	first := createKeyless("x", false)
	if resp := createKeyless("y", true); resp.Video.ID != first.Video.ID || !resp.Replayed {
		t.Errorf("a retry created %s in addition to %s", resp.Video.ID, first.Video.ID)
	}
	second := createKeyless("z", false)
	if second.Replayed || second.Video.ID == first.Video.ID {
		t.Error("two identical first attempts got the same video")
	}
	w.tick(retryWindow)
	if resp := createKeyless("late", true); resp.Replayed {
		t.Error("a retry matched a request outside the retry window")
	}
}
