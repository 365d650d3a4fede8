package client

import (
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
