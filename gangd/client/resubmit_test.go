package client

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
)

func TestSubmitRetriesWithOneKey(t *testing.T) {
	for _, first := range []*http.Response{nil, failure(502, CodeNotLeading, "1"), failure(504, CodeTimeout, "1")} {
		synctest.Test(t, func(t *testing.T) {
			keys := map[string]bool{}
			c, _ := fake(t, func(n int, r *http.Request) *http.Response {
				keys[r.Header.Get("Idempotency-Key")] = true
				if n <= 3 {
					return []*http.Response{first, nil, failure(503, CodeNotLeading, "1")}[n-1]
				}
				return success(strings.NewReader(`{"total":1}`))
			})
			for calls := 1; calls <= 2; calls++ {
				if got, err := c.Submit(t.Context(), GangRequest{}); err != nil || got.Total != 1 || len(keys) != calls || keys[""] {
					t.Errorf("call %d: %+v, error %v, keys %v", calls, got, err, keys)
				}
			}
		})
	}
}

func TestSubmitReportsAnUnknownOutcomeUnlessRefused(t *testing.T) {
	for later, want := range map[int]string{503: CodeTimeout, 422: "later"} {
		synctest.Test(t, func(t *testing.T) {
			c, _ := fake(t, func(n int, _ *http.Request) *http.Response {
				if n == 1 {
					return failure(504, CodeTimeout, "1")
				}
				return failure(later, "later", "1")
			})
			if _, err := c.SubmitFile(t.Context(), nil); ErrorCode(err) != want {
				t.Errorf("504, then %d: code %q, want %q", later, ErrorCode(err), want)
			}
		})
	}
}

func TestCancelRetriesAnUnknownOutcome(t *testing.T) {
	for name, cancel := range map[string]func(context.Context, *Client) error{
		"gang":  func(ctx context.Context, c *Client) error { _, err := c.Cancel(ctx, "a"); return err },
		"gangs": func(ctx context.Context, c *Client) error { _, err := c.CancelMany(ctx, "a", "b"); return err },
		"array": func(ctx context.Context, c *Client) error { _, err := c.CancelArray(ctx, "a"); return err },
		"video": func(ctx context.Context, c *Client) error { _, err := c.CancelVideo(ctx, "a"); return err },
	} {
		synctest.Test(t, func(t *testing.T) {
			failover := []*http.Response{failure(502, CodeNotLeading, "1"), failure(503, CodeNotLeading, "1"), success(strings.NewReader(`{}`))}
			sent := 0
			c, _ := fake(t, func(n int, _ *http.Request) *http.Response {
				sent = n
				return failover[n-1]
			})
			if err := cancel(t.Context(), c); err != nil || sent != len(failover) {
				t.Errorf("%s: error %v after %d requests, want success after %d", name, err, sent, len(failover))
			}
		})
	}
}
