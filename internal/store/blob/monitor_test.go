package blob

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

func TestMonitor_FailsRequestsDuringAnOutage(t *testing.T) {
	s3Fault := func(fault blobtest.Fault) func(*testing.T) (string, func()) {
		return func(t *testing.T) (string, func()) {
			server := blobtest.NewS3(t)
			server.Plan(http.MethodGet, slices.Repeat([]blobtest.Fault{fault}, 1e5)...)
			return server.URL, func() { server.Plan(http.MethodGet) }
		}
	}
	for name, c := range map[string]struct {
		outage func(*testing.T) (url string, end func())
		cause  string
	}{
		"hung directory": {func(t *testing.T) (string, func()) {
			root := t.TempDir()
			return newStoreWithID(t, root), blobtest.Hang(t, root)
		}, "does not respond"},
		"no response":   {s3Fault(blobtest.NeverRespond), "does not respond"},
		"server errors": {s3Fault(blobtest.Refuse(http.StatusServiceUnavailable, "SlowDown")), "SlowDown"},
		"refused connection": {func(t *testing.T) (string, func()) {
			closed := httptest.NewServer(nil)
			bucket, _, _ := strings.Cut(blobtest.NewS3(t).URL, "endpoint=")
			closed.Close()
			return bucket + "endpoint=" + closed.URL, nil
		}, "connection refused"},
	} {
		t.Run(name, func(t *testing.T) {
			url, end := c.outage(t)
			s := openStore(t, url)
			// With these timeouts, only the monitor can end a request.
			s.retry.timeout = time.Hour
			s.retry.minRetryTime = time.Hour
			m := NewMonitor(s)
			m.outageAfter = 200 * time.Millisecond
			ctx := m.FailFast(t.Context())
			read := func(ctx context.Context) error { return s.ReadManifest(ctx, "a/absent", new(string)) }
			go m.Run(t.Context(), func(error) {})
			if err := read(ctx); !errors.Is(err, ErrUnavailable) {
				t.Errorf("a request in progress returned %v, want ErrUnavailable", err)
			}
			eventually(t, func() bool { err := m.Err(); return err != nil && strings.Contains(err.Error(), c.cause) })
			for request, do := range everyRequest(ctx) {
				if err := do(s); !errors.Is(err, ErrUnavailable) && request != "Tidy" { // Tidy does nothing in a bucket
					t.Errorf("%s returned %v, want ErrUnavailable", request, err)
				}
			}
			if end != nil {
				end()
				eventually(t, func() bool { return errors.Is(read(ctx), ErrNotFound) })
			}
		})
	}
}

func TestMonitor_IgnoresASingleFailure(t *testing.T) {
	server := blobtest.NewS3(t)
	probed := make(chan struct{})
	ctx, cancel := context.WithCancel(t.Context())
	server.Plan(http.MethodGet, blobtest.Refuse(http.StatusInternalServerError, "InternalError"), func(http.Handler, http.ResponseWriter, *http.Request) { close(probed) })
	go func() {
		<-probed
		cancel()
	}()
	NewMonitor(openStore(t, server.URL)).Run(ctx, func(err error) { t.Errorf("the monitor reported %v, want no outage", err) })
}
