package blob

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

func TestOutageWait_TransfersOutlastOutage(t *testing.T) {
	for code, status := range map[string]int{"SlowDown": http.StatusServiceUnavailable, "AccessDenied": http.StatusForbidden} {
		server := blobtest.NewS3(t)
		s := openWithoutSDKRetries(t, server)
		s.retry.firstPause = time.Microsecond
		outage := slices.Repeat([]blobtest.Fault{blobtest.Refuse(status, code)}, 2*s.retry.attempts)
		server.Plan(http.MethodPut, outage...)
		server.Plan(http.MethodGet, outage...)
		var reports []error
		ctx := WithOutageWait(t.Context(), func(err error) { reports = append(reports, err) })
		a, err := s.PutContent(ctx, "artifacts/a/", strings.NewReader("result"), "", "")
		if err != nil {
			t.Fatal(err)
		}
		var got strings.Builder
		if err := s.Fetch(ctx, a, &got); err != nil || got.String() != "result" {
			t.Fatalf("fetched %q, %v", &got, err)
		}
		if _, err := s.Stat(ctx, "absent"); !errors.Is(err, ErrNotFound) {
			t.Errorf("Stat of a missing object returned %v, want ErrNotFound", err)
		}
		if len(reports) != 2*(len(outage)+1) || !strings.Contains(reports[0].Error(), code) || reports[len(reports)-1] != nil {
			t.Errorf("reports = %v, want each failure, and nil after each transfer", reports)
		}
	}
}

func TestOutageWait_EndsWithContext(t *testing.T) {
	server := blobtest.NewS3(t)
	server.Plan(http.MethodHead, blobtest.Refuse(http.StatusServiceUnavailable, "SlowDown"))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if _, err := openWithoutSDKRetries(t, server).Stat(WithOutageWait(ctx, func(error) { cancel() }), "key"); err == nil || errors.Is(err, ErrNotFound) {
		t.Errorf("error = %v, want the store's", err)
	}
}
