package video

import (
	"fmt"
	"testing"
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
				if a, _ := w.call(func(reply int) Input { return Create{Record: r, Again: round > 0, Keyless: true, Reply: reply} }); a.Err == nil {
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
		if a, _ := w.call(func(reply int) Input { return Create{Record: r, Again: true, Keyless: true, Reply: reply} }); a.Err != nil || a.Replayed {
			t.Errorf("take %d: replayed %t, error %v", i, a.Replayed, a.Err)
		}
	}
}
