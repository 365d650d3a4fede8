package spot

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// slowService is a fake metadata service that responds after two minutes.
type slowService struct{}

func (slowService) RoundTrip(r *http.Request) (*http.Response, error) {
	select {
	case <-time.After(2 * time.Minute):
		return fixedResponse(`{"Events":[]}`).RoundTrip(r)
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

func TestAzure_OnlyTheFirstPollMayTakeTwoMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &azure{service: service{&http.Client{Transport: slowService{}}, "http://127.0.0.1"}, name: "gpu_3"}
		if _, err := poll(t.Context(), a); err != nil {
			t.Errorf("first request: %v", err)
		}
		if _, err := poll(t.Context(), a); err == nil {
			t.Error("the second request waited two minutes, want a timeout")
		}
	})
}
