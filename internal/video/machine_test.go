package video

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// The invariants hold for any order of events, any failures of dependencies, and agent crashes at any point.
func TestStateMachine_InvariantsHoldUnderRandomFaults(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(t)
		w.cfg.MaxEnded = 3
		w.cfg.Limits = map[string]Limits{"a": {Live: 6, Active: 2, Spend: 4 * moneyUnit}, "b": {Active: 3}}
		w.restart()
		w.register(allEventsURL, finalEventsURL)
		w.choose = func(what string, outcomes []string) string {
			if rapid.IntRange(0, 9).Draw(t, "?") < 8 {
				return outcomes[0]
			}
			return rapid.SampledFrom(outcomes).Draw(t, what)
		}
		w.committedBeforeCrash = func(n int) int { return rapid.IntRange(0, n).Draw(t, "written") }
		drawVideo := func(t *rapid.T) ID {
			if len(w.lastWritten) == 0 {
				t.Skip("there is no video")
			}
			return rapid.SampledFrom(slices.Sorted(maps.Keys(w.lastWritten))).Draw(t, "of")
		}
		t.Repeat(map[string]func(*rapid.T){
			"create":     func(t *rapid.T) { w.createRandom(t) },
			"create (2)": func(t *rapid.T) { w.createRandom(t) },
			"cancel":     func(t *rapid.T) { w.cancel(drawVideo(t)) },
			"delete":     func(t *rapid.T) { w.delete(drawVideo(t)) },
			"work": func(t *rapid.T) {
				for range rapid.IntRange(1, 10).Draw(t, "tasks") {
					if len(w.tasks) > 0 {
						w.runTask(rapid.IntRange(0, len(w.tasks)-1).Draw(t, "task"))
					}
				}
			},
			"gangs": func(t *rapid.T) {
				for _, id := range w.sortedGangs() {
					w.advanceGang(id)
				}
				for range rapid.IntRange(0, len(w.changedGangs)).Draw(t, "updates") {
					w.reportGangChange()
				}
			},
			"advance": func(t *rapid.T) {
				for range rapid.IntRange(1, 40).Draw(t, "events") {
					w.advance()
				}
			},
			"time": func(t *rapid.T) {
				pause := rapid.SampledFrom([]time.Duration{time.Millisecond, time.Second, time.Minute, time.Hour, -time.Minute}).Draw(t, "pause")
				if pause < 0 && DayOf(w.now.Add(pause)) != DayOf(w.now) {
					t.Skip("a day's limits would count twice")
				}
				w.tick(pause)
			},
			"late gang update": func(t *rapid.T) {
				id := drawVideo(t)
				g := w.gangs[rapid.SampledFrom(id.GangIDs()).Draw(t, "gang")]
				if g == nil {
					t.Skip("the video has no such gang")
				}
				if g.State.Terminal() && !w.isArchiving(id) {
					g.GPUMillis += 100
				}
				w.changedGangs = append(w.changedGangs, g.ID)
			},
			"": func(*rapid.T) { w.checkAccounts() },
		})
		w.choose = chooseNormal
		for range 10 {
			w.settle()
			w.tick(2 * time.Minute)
		}
		w.settle()
		w.checkSettled()
	})
}

// isArchiving reports whether a video is being archived, or has been. GPU time reported from then on would reach the
// tenant's usage, but not the archived copy.
func (w *world) isArchiving(id ID) bool {
	_, archived := w.archive[id]
	return archived || slices.ContainsFunc(w.tasks, func(a Action) bool {
		archive, ok := a.(Archive)
		return ok && archive.Record.ID == id
	})
}

// createRandom requests a new video or retries a request, either with its idempotency key or without one, as SDKs do.
func (w *world) createRandom(t *rapid.T) {
	tenant := rapid.SampledFrom([]string{"a", "b"}).Draw(t, "tenant")
	key := fmt.Sprint(rapid.IntRange(0, 12).Draw(t, "key"))
	r := request(tenant, key, func(r *Request) {
		if key > "5" {
			r.Webhook = requestURL
			r.DeadlineSeconds = 7200
		}
	})
	if len(key)%2 == 1 {
		route(&r, key[0]%2 == 0)
	}
	if _, archived := w.archive[r.ID]; archived && !w.machine.Has(r.ID) {
		return // the service responds from the archive
	}
	before := w.lastWritten[r.ID]
	if before != nil && !w.machine.Has(r.ID) {
		return // it was deleted long ago
	}
	canRetry := before != nil && !before.Deleted && w.now.UnixMilli()-before.Accepted < 60_000
	in := Create{Record: r}
	if canRetry && rapid.Bool().Draw(t, "without its key") {
		in.Retry = true
		in.Record.ID = NewID(secret, tenant, "random")
	}
	resp, responded := w.call(func(reply int) Input { in.ReplyID = reply; return in })
	var limit *LimitError
	switch {
	case !responded || errors.As(resp.Err, &limit) && before == nil:
	case before != nil && before.Deleted:
		if !errors.Is(resp.Err, ErrKeyTaken) {
			t.Fatalf("create with a deleted video's key = %v, want ErrKeyTaken", resp.Err)
		}
	case resp.Err != nil || resp.Video.ID != r.ID || resp.Replayed != (before != nil):
		t.Fatalf("requested %s (existing: %t), got %s (replayed: %t), %v", r.ID, before != nil, cmp.Or(resp.Video.ID, "nothing"), resp.Replayed, resp.Err)
	}
}
