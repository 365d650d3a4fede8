package task

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

func testChecker(changed chan struct{}) *checker {
	return &checker{find: func(context.Context) (string, error) { return "127.0.0.1", nil }, changed: changed}
}

func TestChecker_RefusalCountsAsReached(t *testing.T) {
	changed := make(chan struct{}, 1)
	k := testChecker(changed)
	k.dial = func(_ context.Context, _, address string) (net.Conn, error) {
		host, _, _ := net.SplitHostPort(address)
		if host == "accepts" {
			conn, _ := net.Pipe()
			return conn, nil
		}
		cause := map[string]error{"refuses": syscall.ECONNREFUSED, "drops": os.ErrDeadlineExceeded, "::1": syscall.EHOSTUNREACH}[host]
		return nil, &net.OpError{Op: "dial", Err: cause}
	}
	got := k.run(t.Context(), &linkpb.Check{Peers: []string{"accepts", "refuses", "drops", "::1"}})
	if !slices.Equal(got.Reached, []bool{true, true, false, false}) {
		t.Errorf("reached %v", got.Reached)
	}
	if <-changed; k.rankAddress() != "127.0.0.1" {
		t.Errorf("its address is %q", k.rankAddress())
	}
}

func TestChecker_BlobStore(t *testing.T) {
	k, dir := testChecker(nil), t.TempDir()
	check := &linkpb.Check{BlobUrl: "file://" + dir}
	if got := k.run(t.Context(), check); got.BlobError != "" {
		t.Fatal(got.BlobError)
	}
	if err := os.Remove(filepath.Join(dir, storeCheckPrefix)); err != nil {
		t.Fatalf("the check left an object behind: %v", err)
	}
	if err := os.WriteFile(filepath.Join(dir, storeCheckPrefix), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if got := k.run(t.Context(), check).BlobError; !strings.Contains(got, "not a directory") {
		t.Errorf("the error is %q", got)
	}
}
