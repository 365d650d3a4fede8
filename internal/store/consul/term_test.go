package consul

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
)

// The transaction's own guards reject a leader that does not yet know that it was deposed.
func TestCommit_RejectsADeposedLeader(t *testing.T) {
	s := openStore(t, consulAddr(t), "a")
	for name, depose := range map[string]func(term *Term){
		"session ended": func(term *Term) { term.store.destroySession(t.Context(), term.session) },
		"epoch changed": func(*Term) { put(t, s, epochKey, "2") },
	} {
		term := campaign(t, s)
		depose(term)
		_, err := term.Commit(t.Context(), []gang.Batch{{{Key: "gangs/a", Value: []byte("late")}}})
		if !errors.Is(err, ErrDeposed) {
			t.Errorf("%s: Commit returned %v, want ErrDeposed", name, err)
		}
		await(t, "end of the term", term.Lost())
		if _, found, err := s.Get(t.Context(), "gangs/a"); found || err != nil {
			t.Errorf("%s: the deposed leader's key was written (error: %v)", name, err)
		}
	}
}

func put(t *testing.T, s *Store, key, value string) {
	t.Helper()
	if _, err := s.client.KV().Put(&api.KVPair{Key: s.prefix + key, Value: []byte(value)}, nil); err != nil {
		t.Fatal(err)
	}
}

func TestCampaign_RestartedAgentReleasesOldLock(t *testing.T) {
	addr := consulAddr(t)
	campaign(t, openStore(t, addr, "a")) // its heartbeats continue, so only the restart can release its lock
	term := campaign(t, openStore(t, addr, "a"))
	if n, err := term.Commit(t.Context(), []gang.Batch{{{Key: "gangs/a", Value: []byte("x")}}}); n != 1 || err != nil {
		t.Errorf("Commit = %d, %v, want 1, nil", n, err)
	}
}

func TestResign_LetsAnotherAgentLeadQuickly(t *testing.T) {
	addr := consulAddr(t)
	first := openStore(t, addr, "first")
	second := openStore(t, addr, "second")
	firstTerm := campaign(t, first)
	won := campaignInBackground(t, second)
	awaitSessions(t, second, 2)
	start := time.Now()
	if err := firstTerm.Resign(t.Context()); err != nil {
		t.Fatal(err)
	}
	await(t, "next leader", won)
	if took := time.Since(start); took > time.Second {
		t.Errorf("the failover took %s, want at most 1s", took)
	}
	await(t, "end of the term", firstTerm.Lost())
}

// awaitSessions waits until the test's agents have n sessions.
func awaitSessions(t *testing.T, s *Store, n int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	for retry.Sleep(ctx, 10*time.Millisecond) == nil {
		sessions, _, err := s.client.Session().List(nil)
		if err != nil {
			t.Fatal(err)
		}
		sessions = slices.DeleteFunc(sessions, func(e *api.SessionEntry) bool {
			return !strings.HasPrefix(e.Name, "gangd leader "+t.Name())
		})
		if len(sessions) == n {
			return
		}
	}
	t.Fatalf("there are not %d sessions after %s", n, waitTimeout)
}

func TestCampaign_EndsWithContext(t *testing.T) {
	addr := consulAddr(t)
	campaign(t, openStore(t, addr, "first"))
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		_, err := openStore(t, addr, "second").Campaign(ctx)
		done <- err
	}()
	cancel()
	if err := await(t, "end of the campaign", done); !errors.Is(err, context.Canceled) {
		t.Errorf("Campaign returned %v, want context.Canceled", err)
	}
}

func TestTerm_EndsWhenConsulIsUnresponsive(t *testing.T) {
	t.Parallel()
	proxy := newLossyProxy(t)
	s := openStore(t, proxy.addr, "a")
	term := campaign(t, s)
	proxy.down.Store(true)
	await(t, "end of the term", term.Lost())
	proxy.down.Store(false)
	next := campaign(t, s)
	if !term.Fence().Before(next.Fence()) {
		t.Errorf("fence %s does not come after %s", next.Fence(), term.Fence())
	}
}

func TestWatchLeader_ReportsEachChange(t *testing.T) {
	addr := consulAddr(t)
	s := openStore(t, addr, "a")
	watcher := openStore(t, addr, "watcher")
	ctx, cancel := context.WithCancel(t.Context())
	seen := watcher.WatchLeader(ctx)
	if l := await(t, "initial leadership", seen); l.Held {
		t.Errorf("the leadership before any campaign is %+v, want no leader", l)
	}
	term := campaign(t, s)
	if l := await(t, "leader", seen); !l.Held || l.Identity != s.identity {
		t.Errorf("the leadership after the campaign is %+v, want agent a", l)
	}
	if l, err := watcher.Leader(ctx); l != (Leadership{s.identity, true}) || err != nil {
		t.Errorf("Leader = %+v, %v, want agent a", l, err)
	}
	if err := term.Resign(ctx); err != nil {
		t.Fatal(err)
	}
	if l := await(t, "report of the resignation", seen); l.Held {
		t.Errorf("the leadership after the resignation is %+v, want no leader", l)
	}
	cancel()
	for range seen {
	}
}

// healthOf returns the catalog's health status for the agent's two services. Unregistered services are omitted.
func healthOf(t *testing.T, s *Store) map[string]string {
	t.Helper()
	health := make(map[string]string)
	for _, name := range []string{HTTPService, gang.LinkService} {
		entries, _, err := s.client.Health().Service(name, "", false, nil)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			ours := api.HealthChecks(slices.DeleteFunc(e.Checks, func(c *api.HealthCheck) bool { return c.ServiceID != e.Service.ID }))
			if e.Service.ID == name+":"+s.identity.Name && e.Service.Address == "127.0.0.1" && len(ours) == 1 {
				health[name] = ours.AggregatedStatus()
			}
		}
	}
	return health
}

// Both services are healthy while the agent runs, unhealthy if it is frozen or dead, and absent after it has shut down.
func TestServices_HealthReflectsAgentState(t *testing.T) {
	t.Parallel()
	s := openStore(t, consulAddr(t), "a")
	awaitHealth := func(want map[string]string) {
		t.Helper()
		var got map[string]string
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		defer cancel()
		for retry.Sleep(ctx, 20*time.Millisecond) == nil {
			got = healthOf(t, s)
			if maps.Equal(got, want) {
				return
			}
		}
		t.Fatalf("the catalog has %v, want %v", got, want)
	}
	term := campaign(t, s)
	awaitHealth(map[string]string{HTTPService: api.HealthPassing, gang.LinkService: api.HealthPassing})
	term.finish()
	awaitHealth(map[string]string{HTTPService: api.HealthCritical, gang.LinkService: api.HealthCritical})
	campaign(t, s)
	awaitHealth(map[string]string{HTTPService: api.HealthPassing, gang.LinkService: api.HealthPassing})
	if err := s.Deregister(t.Context()); err != nil {
		t.Fatal(err)
	}
	awaitHealth(nil)
}

func TestOpen_RefusesInvalidConfig(t *testing.T) {
	good := Config{Identity: Identity{Name: "a", HTTPAddr: "127.0.0.1:1", LinkAddr: "127.0.0.1:2"}}
	if _, err := Open(good); err != nil {
		t.Fatal(err)
	}
	for name, invalidate := range map[string]func(*Config){
		"no name":           func(c *Config) { c.Identity.Name = "" },
		"no port":           func(c *Config) { c.Identity.HTTPAddr = "127.0.0.1" },
		"port out of range": func(c *Config) { c.Identity.LinkAddr = "127.0.0.1:70000" },
		"no trailing slash": func(c *Config) { c.Prefix = "gangd" },
		"leading slash":     func(c *Config) { c.Prefix = "/gangd/" },
	} {
		c := good
		invalidate(&c)
		if _, err := Open(c); err == nil {
			t.Errorf("%s: Open accepted the invalid configuration", name)
		}
	}
}

// After Consul is restored from a snapshot, this leader may still hold the lock. If it has nothing to write, the
// raised epoch shows it that its state is stale.
func TestTerm_EndsWhenTheEpochIsRaisedExternally(t *testing.T) {
	s := openStore(t, consulAddr(t), "a")
	term := campaign(t, s)
	put(t, s, epochKey, "2")
	put(t, s, leaderKey, "{}") // wakes the watch, so that the test need not wait for its next poll
	await(t, "end of the term", term.Lost())
}
