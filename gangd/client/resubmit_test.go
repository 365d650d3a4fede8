package client

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
)

func TestSubmit_RetriesWithOneKey(t *testing.T) {
	for _, first := range []*http.Response{nil, errorResponse(502, CodeNotLeading, "1"), errorResponse(504, CodeTimeout, "1")} {
		synctest.Test(t, func(t *testing.T) {
			keys := map[string]bool{}
			c, _ := newFakeClient(t, func(n int, r *http.Request) *http.Response {
				keys[r.Header.Get("Idempotency-Key")] = true
				if n <= 3 {
					return []*http.Response{first, nil, errorResponse(503, CodeNotLeading, "1")}[n-1]
				}
				return okResponse(strings.NewReader(`{"total":1}`))
			})
			for calls := 1; calls <= 2; calls++ {
				if got, err := c.Submit(t.Context(), GangRequest{}); err != nil || got.Total != 1 || len(keys) != calls || keys[""] {
					t.Errorf("call %d of Submit returned %+v, %v with keys %v, want success and one key per call", calls, got, err, keys)
				}
			}
		})
	}
}

func TestSubmit_ReportsAnUnknownOutcomeUnlessRefused(t *testing.T) {
	for later, want := range map[int]string{503: CodeTimeout, 422: "later"} {
		synctest.Test(t, func(t *testing.T) {
			c, _ := newFakeClient(t, func(n int, _ *http.Request) *http.Response {
				if n == 1 {
					return errorResponse(504, CodeTimeout, "1")
				}
				return errorResponse(later, "later", "1")
			})
			if _, err := c.SubmitFile(t.Context(), nil); ErrorCode(err) != want {
				t.Errorf("504, then %d: code %q, want %q", later, ErrorCode(err), want)
			}
		})
	}
}

func TestCancel_RetriesAnUnknownOutcome(t *testing.T) {
	for name, cancel := range map[string]func(context.Context, *Client) error{
		"gang":  func(ctx context.Context, c *Client) error { _, err := c.Cancel(ctx, "a"); return err },
		"gangs": func(ctx context.Context, c *Client) error { _, err := c.CancelMany(ctx, "a", "b"); return err },
		"array": func(ctx context.Context, c *Client) error { _, err := c.CancelArray(ctx, "a"); return err },
		"video": func(ctx context.Context, c *Client) error { _, err := c.CancelVideo(ctx, "a"); return err },
	} {
		synctest.Test(t, func(t *testing.T) {
			failover := []*http.Response{errorResponse(502, CodeNotLeading, "1"), errorResponse(503, CodeNotLeading, "1"), okResponse(strings.NewReader(`{}`))}
			sent := 0
			c, _ := newFakeClient(t, func(n int, _ *http.Request) *http.Response {
				sent = n
				return failover[n-1]
			})
			if err := cancel(t.Context(), c); err != nil || sent != len(failover) {
				t.Errorf("%s: error %v after %d requests, want success after %d", name, err, sent, len(failover))
			}
		})
	}
}
