package videos

import (
	"fmt"
	"testing"
	"time"

	"golang.org/x/time/rate"

	"github.com/gangd/gangd/internal/command/internal/exit"
)

// renderWithin renders n prompts, and checks that this takes at most 5 % longer than the least possible time.
func renderWithin(t *testing.T, api *fakeAPI, n int, least time.Duration) outcome {
	t.Helper()
	prompts := numberedPrompts(n)
	began := time.Now()
	got := api.expect(exit.OK, writePrompts(t, prompts...)...)
	if took := time.Since(began); took > least*105/100 {
		t.Errorf("the batch took %s, and needs %s", took, least)
	}
	api.requireDelivered(prompts...)
	return got
}

func TestBatch_KeepsAllLanesBusyWithoutPolling(t *testing.T) {
	const n = 240
	for _, lanes := range []int{2, 40} {
		t.Run(fmt.Sprint(lanes), func(t *testing.T) {
			withAPI(t, lanes, func(t *testing.T, api *fakeAPI) {
				renderWithin(t, api, n, renderTime*time.Duration(n/lanes))
				if api.requests > 2+3*n {
					t.Errorf("%d requests, want at most one estimate, one for the account, and a creation, a stream and a download for each video", api.requests)
				}
			})
		})
	}
}

func TestLimits_HeadersAvoidRefusals(t *testing.T) {
	withAPI(t, 8, func(t *testing.T, api *fakeAPI) {
		api.perMinute = rate.NewLimiter(rate.Every(6*time.Second), 10)
		api.sendsLimits = true
		got := renderWithin(t, api, 30, 20*6*time.Second+renderTime)
		requireText(t, got.out, "waiting   the rate limit is 10 videos per minute")
		if api.refused > 0 {
			t.Errorf("%d requests were refused", api.refused)
		}
	})
}

func TestLimits_RetryAfterIsObeyed(t *testing.T) {
	withAPI(t, 8, func(t *testing.T, api *fakeAPI) {
		api.perMinute = rate.NewLimiter(rate.Every(30*time.Second), 2)
		renderWithin(t, api, 6, 4*30*time.Second+renderTime)
		// Each accepted request is followed by one round of two, which finds the limit.
		if api.refused > 2*4 {
			t.Errorf("%d requests were refused", api.refused)
		}
	})
}

func TestLimits_AFinishedVideoIsReplacedAtOnce(t *testing.T) {
	withAPI(t, 8, func(t *testing.T, api *fakeAPI) {
		api.live = 4
		renderWithin(t, api, 40, 10*renderTime)
		if api.refused > 40 {
			t.Errorf("%d requests were refused", api.refused)
		}
	})
}

func TestLimits_NoVideoExpiresBehindItsOwnBatch(t *testing.T) {
	withAPI(t, 2, func(t *testing.T, api *fakeAPI) {
		api.deadline = 20 * renderTime
		renderWithin(t, api, 100, 50*renderTime)
	})
}

func TestLimits_AnExhaustedBudgetIsNoWait(t *testing.T) {
	withAPI(t, 8, func(t *testing.T, api *fakeAPI) {
		api.budget = 3
		prompts := numberedPrompts(30)
		args := writePrompts(t, prompts...)
		got := api.run(2*renderTime, args...)
		if got.code != exit.Refused || api.refused > maxRound {
			t.Errorf("exit code %d after %d refusals", got.code, api.refused)
		}
		requireText(t, got.out, "3 of 30 videos saved, 27 not submitted")
		requireText(t, got.errOut, "Error: insufficient_quota")
		api.requireDelivered(prompts[:3]...)
		api.budget = 0
		api.expect(exit.OK, args...)
		api.requireDelivered(prompts...)
	})
}
