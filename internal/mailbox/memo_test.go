package mailbox

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestMemo_CachesAResultUntilItExpiresOrIsEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, lifetime = 1, time.Minute
		memo := NewMemo[string, int](size, lifetime)
		calls := 0
		load := func(ctx context.Context) (int, error) {
			time.Sleep(time.Second) // virtual time
			calls++
			return calls, ctx.Err()
		}
		impatient, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := memo.Get(impatient, "a", load); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Get with a context that expires during the load = %v, want DeadlineExceeded", err)
		}
		for _, c := range []struct {
			name  string
			after time.Duration
			key   string
			want  int
		}{
			{"joins the load in progress", 0, "a", 1},
			{"uses the cached result", 30 * time.Second, "a", 1},
			{"reloads an expired result", 30 * time.Second, "a", 2},
			{"loads another key", 0, "b", 3},
			{"reloads an evicted result", 0, "a", 4},
		} {
			time.Sleep(c.after)
			if got, err := memo.Get(t.Context(), c.key, load); got != c.want || err != nil {
				t.Errorf("%s: Get(%q) = %d, %v; want %d and no error", c.name, c.key, got, err, c.want)
			}
		}
	})
}
