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
	"github.com/gangd/gangd/internal/node/portrange"
	"github.com/gangd/gangd/internal/store/blob"
)

func newTestChecker(changed chan struct{}) *checker {
	return &checker{findAddress: func(context.Context) (string, error) { return "127.0.0.1", nil }, changed: changed}
}

func TestChecker_RefusalCountsAsReached(t *testing.T) {
	changed := make(chan struct{}, 1)
	k := newTestChecker(changed)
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
		t.Errorf("Reached = %v, want true only for the first two peers", got.Reached)
	}
	<-changed
	if k.probeAddress() != "127.0.0.1" {
		t.Errorf("probeAddress() = %q, want 127.0.0.1", k.probeAddress())
	}
}

func TestChecker_ProbesThePeersOwnPort(t *testing.T) {
	k := newTestChecker(nil)
	k.ports = portrange.Range{First: 61000, Last: 61099}
	k.refreshAddress(t.Context())
	for peer, want := range map[string]string{k.probeAddress(): "127.0.0.1:61099", "plain": "plain:60998", "::1": "[::1]:60998"} {
		got := ""
		k.dial = func(_ context.Context, _, address string) (net.Conn, error) {
			got = address
			return nil, syscall.ECONNREFUSED
		}
		k.canReach(t.Context(), peer)
		if got != want {
			t.Errorf("%s is probed at %s, want %s", peer, got, want)
		}
	}
}

func TestChecker_UnsharedStore(t *testing.T) {
	newStore := func() (url, id string) {
		url = "file://" + t.TempDir()
		id, err := blob.Identify(t.Context(), url)
		if err != nil {
			t.Fatal(err)
		}
		return url, id
	}
	leaderURL, id := newStore()
	followerURL, _ := newStore()
	for name, c := range map[string]struct {
		url, id  string
		unshared bool
	}{
		"the leader's directory":    {leaderURL, id, false},
		"another agent's directory": {followerURL, id, true},
		"an empty directory":        {"file://" + t.TempDir(), id, true},
		"a leader without an ID":    {followerURL, "", false},
	} {
		got := newTestChecker(nil).run(t.Context(), &linkpb.Check{BlobUrl: c.url, StoreId: c.id}).BlobError
		if c.unshared != strings.Contains(got, "not shared") || !c.unshared && got != "" {
			t.Errorf("%s: the error is %q", name, got)
		}
	}
}

func TestChecker_BlobStore(t *testing.T) {
	k := newTestChecker(nil)
	dir := t.TempDir()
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
		t.Errorf("BlobError = %q, want a failed write", got)
	}
}
