package agent

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/consul/consultest"
)

// faultyServer is an HTTP server that can be made to refuse some requests.
type faultyServer struct {
	*httptest.Server
	refused     atomic.Value // func(*http.Request) bool
	connections atomic.Int32
}

func newFaultyServer(t *testing.T, next http.Handler) *faultyServer {
	s := new(faultyServer)
	s.refused.Store(noRequest)
	s.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.refused.Load().(func(*http.Request) bool)(r) {
			http.Error(w, "refused by the test", http.StatusInternalServerError)
			return
		}
		next.ServeHTTP(w, r)
	}))
	s.Config.ConnContext = func(ctx context.Context, _ net.Conn) context.Context {
		s.connections.Add(1)
		return ctx
	}
	s.Start()
	t.Cleanup(s.Close)
	return s
}

func noRequest(*http.Request) bool    { return false }
func everyRequest(*http.Request) bool { return true }

// refuse makes the server refuse the matching requests. It also ends the requests in progress.
func (s *faultyServer) refuse(which func(*http.Request) bool) {
	s.refused.Store(which)
	s.CloseClientConnections()
}

func emptyNomad(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/v1/event/stream":
		fmt.Fprintln(w, "{}")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	case "/v1/nodes", "/v1/jobs", "/v1/allocations", "/v1/evaluations":
		fmt.Fprint(w, "[]")
	default:
		http.NotFound(w, r)
	}
}

// peer is an agent in this process, with its own proxies for Consul and Nomad.
type peer struct {
	*client.Client
	cfg           *config.Agent
	consul, nomad *faultyServer
	stop          func()
}

func startPeer(t *testing.T, name, consul, blobs string) *peer {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: consul})
	proxy.ErrorLog = hclog.NewNullLogger().StandardLogger(nil)
	p := &peer{consul: newFaultyServer(t, proxy), nomad: newFaultyServer(t, http.HandlerFunc(emptyNomad))}
	file := filepath.Join(t.TempDir(), "agent.hcl")
	b := &loadBench{t: t}
	b.must(os.WriteFile(file, fmt.Appendf(nil, "name = %q\nhttp { address = %q }\nlink { address = %q }\nconsul { address = %q }\nnomad { address = %q }\nblob { url = %q }\n",
		name, freeAddress(t), freeAddress(t), p.consul.URL, p.nomad.URL, "file://"+blobs), 0o600))
	var err error
	p.cfg, err = config.LoadAgent(file)
	b.must(err)
	p.Client, err = client.New(client.Config{Address: "http://" + p.cfg.HTTP.Address})
	b.must(err)
	ctx, cancel := context.WithCancel(t.Context())
	var served sync.WaitGroup
	served.Go(func() {
		_ = Serve(ctx, p.cfg, Options{}, hclog.New(&hclog.LoggerOptions{Name: name, Output: t.Output(), Level: hclog.Error}))
	})
	p.stop = func() { cancel(); served.Wait() }
	t.Cleanup(p.stop)
	b.await(name+" is ready", func() bool { _, err := p.Ready(ctx); return err == nil })
	return p
}

func TestDoctor_FaultsOfAFollower(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a real Consul")
	}
	t.Parallel()
	b := &loadBench{t: t}
	server, err := consultest.Start("../../.bin")
	b.must(err)
	t.Cleanup(server.Remove)
	blobs := t.TempDir()
	leader := startPeer(t, "first", server.Addr, blobs)
	follower := startPeer(t, "second", server.Addr, blobs)
	// awaitFindings waits until the findings that name the follower contain each text. Without texts, it waits until
	// there are no such findings.
	awaitFindings := func(queried *peer, want ...string) {
		t.Helper()
		var got string
		b.await(fmt.Sprintf("%s reports %q", queried.cfg.Name, want), func() bool {
			report, err := queried.Diagnose(t.Context())
			got = ""
			for _, f := range report.Findings {
				if line := fmt.Sprintf("%s: %s. %s\n", f.Where, f.Problem, f.Advice); strings.Contains(line, "second") {
					got += line
				}
			}
			missing := slices.ContainsFunc(want, func(text string) bool { return !strings.Contains(got, text) })
			return err == nil && !missing && (len(want) == 0) == (got == "")
		}, func() string { return got })
	}
	pathHasPrefix := func(prefix string) func(*http.Request) bool {
		return func(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, prefix) }
	}
	awaitFindings(leader)

	// Nomad accepts only 100 connections from a host, so the doctor must reuse its connections.
	const runs = 40
	before := leader.nomad.connections.Load()
	for range runs {
		awaitFindings(leader)
	}
	if opened := leader.nomad.connections.Load() - before; opened >= runs/2 {
		t.Errorf("%d runs opened %d connections to Nomad", runs, opened)
	}

	// A Consul agent without servers still serves /v1/agent, and the catalog does not change.
	follower.consul.refuse(func(r *http.Request) bool { return !pathHasPrefix("/v1/agent/")(r) })
	awaitFindings(leader, "second: the agent could not take over from first")
	awaitFindings(follower, "second cannot use Consul")

	// The follower finds the leader again, but can neither stand for election nor read the records.
	follower.consul.refuse(pathHasPrefix("/v1/txn"))
	follower.nomad.refuse(everyRequest)
	b.await("the follower's tasks fail", func() bool {
		ready, _ := follower.Ready(t.Context())
		return ready.Failing == client.FailingTasks{Election: true, Mirror: true, Nomad: true}
	})
	awaitFindings(leader, "cannot stand for election", "copy of the records is stale", "cannot watch Nomad")
	follower.nomad.refuse(noRequest)

	// A Consul agent that leaves takes its services out of the catalog. The status goes stale later.
	follower.consul.refuse(everyRequest)
	direct := *follower.cfg
	direct.Consul.Address = server.Addr
	store, err := openConsul(&direct, nil)
	b.must(err)
	b.must(store.Deregister(t.Context()))
	ageAndPrune := func() (kept bool) {
		stale := statusRecord{Updated: gang.Millis(time.Now().Add(-2 * statusLifetime)), HTTPAddr: direct.HTTP.Advertise}
		b.must(store.PutStatus(t.Context(), gang.Encode(stale)))
		b.must(pruneStatuses(t.Context(), store, config.TLS{}))
		_, kept, err := store.Get(t.Context(), "agents/second")
		b.must(err)
		return kept
	}
	awaitFindings(leader, "second: the agent could not take over from first")
	b.await("the status of a cut-off agent is kept", ageAndPrune)

	follower.consul.refuse(noRequest)
	awaitFindings(leader)
	follower.stop()
	awaitFindings(leader)
	if ageAndPrune() {
		t.Error("the stale status of a stopped agent was kept")
	}
}
