package spot

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// slowService responds after two minutes.
type slowService struct{}

func (slowService) RoundTrip(r *http.Request) (*http.Response, error) {
	select {
	case <-time.After(2 * time.Minute):
		return fixedResponse(`{"Events":[]}`).RoundTrip(r)
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

func TestOnlyTheFirstListOfAzureEventsMayTakeTwoMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &azure{service: service{&http.Client{Transport: slowService{}}, "http://127.0.0.1"}, name: "gpu_3"}
		if _, err := poll(t.Context(), a); err != nil {
			t.Errorf("first request: %v", err)
		}
		if _, err := poll(t.Context(), a); err == nil {
			t.Error("a later request outlasted a preemption notice")
		}
	})
}
