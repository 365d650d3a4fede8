package consul

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/consul/consultest"
)

// If an operator restores a snapshot under a running leader, the leader's state is ahead of Consul's. It must not
// write on top of the restored state, and must reload everything.
func TestTerm_EndsAfterSnapshotRestore(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a real Consul")
	}
	t.Parallel()
	server, err := consultest.Start("../../../.bin") // a restore would affect every user of the shared server
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Remove)
	s := openStore(t, server.Addr, "a")
	follower := NewMirror(s, nil, "gangs/")
	term := campaign(t, s)
	write := func(key string) error {
		_, err := term.Commit(t.Context(), []gang.Batch{{{Key: key, Value: []byte("x")}}})
		return err
	}
	if err := write("gangs/before"); err != nil {
		t.Fatal(err)
	}
	snapshot, _, err := s.client.Snapshot().Save(&api.QueryOptions{RequireConsistent: true})
	if err != nil {
		t.Fatal(err)
	}
	defer snapshot.Close()
	if err := write("gangs/since"); err != nil {
		t.Fatal(err)
	}
	if err := follower.catchUp(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := s.client.Snapshot().Restore(nil, snapshot); err != nil {
		t.Fatal(err)
	}
	if err := write("gangs/late"); !errors.Is(err, ErrDeposed) {
		t.Errorf("a commit after the restore returned %v, want ErrDeposed", err)
	}
	next := campaign(t, s)
	if !term.Fence().Before(next.Fence()) {
		t.Errorf("the next term %v does not come after %v", next.Fence(), term.Fence())
	}
	if !next.SealKey().Verify(term.SealKey().Seal(term.Fence())) {
		t.Errorf("the next term cannot verify the seal of %v", term.Fence())
	}
	for reader, read := range map[string]func() ([]KV, error){
		"Consul":     func() ([]KV, error) { return s.Load(t.Context(), "gangs/") },
		"a follower": func() ([]KV, error) { return follower.Take(t.Context()) },
	} {
		if found, err := read(); err != nil || len(found) != 1 || found[0].Key != "gangs/before" {
			t.Errorf("%s has %v (error: %v), want only gangs/before", reader, found, err)
		}
	}
}

// A leader with nothing to write must notice a restore too, even one that happens between two of
// its blocking queries and so interrupts neither.
func TestTerm_IdleLeaderDetectsARestore(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a real Consul")
	}
	t.Parallel()
	server, err := consultest.Start("../../../.bin")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Remove)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: server.Addr})
	held := make(chan struct{})
	restored := make(chan struct{})
	hold := sync.OnceFunc(func() { close(held) })
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/kv/"+prefixOf(t)+leaderKey && r.URL.Query().Has("index") {
			hold()
			select {
			case <-restored:
			case <-r.Context().Done():
			}
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(agent.Close)
	s := openStore(t, agent.Listener.Addr().String(), "a")
	term := campaign(t, s)
	await(t, "blocking query", held)
	snapshot, _, err := s.client.Snapshot().Save(&api.QueryOptions{RequireConsistent: true})
	if err != nil {
		t.Fatal(err)
	}
	defer snapshot.Close()
	if _, err := term.Commit(t.Context(), []gang.Batch{{{Key: "gangs/since", Value: []byte("x")}}}); err != nil {
		t.Fatal(err)
	}
	if err := s.client.Snapshot().Restore(nil, snapshot); err != nil {
		t.Fatal(err)
	}
	close(restored)
	await(t, "end of the term", term.Lost())
}

// The doctor's check leaves nothing behind, and does not disturb the leader.
func TestTryLeading_HasNoSideEffects(t *testing.T) {
	s := openStore(t, consulAddr(t), "a")
	term := campaign(t, s)
	if err := s.TryLeading(t.Context()); err != nil {
		t.Error(err)
	}
	if _, err := term.Commit(t.Context(), []gang.Batch{{{Key: "gangs/a", Value: []byte("x")}}}); err != nil {
		t.Errorf("the leader's next commit: %v", err)
	}
	if _, found, err := s.Get(t.Context(), doctorKey); found || err != nil {
		t.Errorf("TryLeading left its key behind (error: %v)", err)
	}
	if agents, err := s.Agents(t.Context()); err != nil || agents[s.identity.Name] != (Agent{s.identity.HTTPAddr, true}) {
		t.Errorf("Agents = %v, %v, want this agent to be alive", agents, err)
	}
}

// A leader that finds a newer fence than its own raises the epoch in an ordinary transaction, which ends its own term.
func TestTerm_EndsWhenItRaisesTheEpoch(t *testing.T) {
	s := openStore(t, consulAddr(t), "a")
	term := campaign(t, s)
	if _, err := term.Commit(t.Context(), []gang.Batch{{{Key: gang.EpochKey, Value: []byte("7")}}}); err != nil {
		t.Fatal(err)
	}
	if _, err := term.Commit(t.Context(), []gang.Batch{{{Key: "gangs/late", Value: []byte("x")}}}); !errors.Is(err, ErrDeposed) {
		t.Errorf("a commit after raising the epoch returned %v, want ErrDeposed", err)
	}
	if next := campaign(t, s); next.Fence().Epoch != 7 {
		t.Errorf("the next term's fence is %v, want epoch 7", next.Fence())
	}
}
