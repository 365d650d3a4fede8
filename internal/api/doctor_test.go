package api

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/gangd/gangd/gangd/client"
)

func TestDoctor_ConcurrencyLimit(t *testing.T) {
	var url string
	var started, refused atomic.Int32
	url = serve(t, &fakeScheduler{}, nil, func(s *Server) {
		// Each run starts the next, so that all overlap.
		s.doctor = func(context.Context, bool) (client.Report, error) {
			if n := started.Add(1); n < 20 {
				response, _ := call(t, []string{"GET", "POST"}[n%2], url+"/v1/doctor", "", "")
				if response.StatusCode == http.StatusTooManyRequests && response.Header.Get("Retry-After") != "" {
					refused.Add(1)
				}
			}
			return client.Report{Findings: []client.Finding{}}, nil
		}
	}).URL
	call(t, "GET", url+"/v1/doctor", "", "")
	if started.Load() != 4 || refused.Load() != 1 {
		t.Errorf("%d runs started and %d got 429; want 4 and 1", started.Load(), refused.Load())
	}
}
