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
		memo := NewMemo[string, int](1, time.Minute)
		calls := 0
		load := func(ctx context.Context) (int, error) {
			time.Sleep(time.Second) // virtual time
			calls++
			return calls, ctx.Err()
		}
		impatient, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := memo.Get(impatient, "a", load); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Get with an expired context = %v, want DeadlineExceeded", err)
		}
		for _, c := range []struct {
			after time.Duration
			key   string
			want  int
		}{{0, "a", 1}, {30 * time.Second, "a", 1}, {30 * time.Second, "a", 2}, {0, "b", 3}, {0, "a", 4}} {
			time.Sleep(c.after)
			if got, err := memo.Get(t.Context(), c.key, load); got != c.want || err != nil {
				t.Errorf("%+v: got %d, %v", c, got, err)
			}
		}
	})
}
