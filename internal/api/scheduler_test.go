package api

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// fakeScheduler is an in-memory Scheduler. Its calls return fail if that is set.
type fakeScheduler struct {
	mu          sync.Mutex
	gangs       []ganginfo.Status
	nodes       []client.NodeStatus
	reorders    []string // each Reorder call, as "ID BEFORE LAST"; BEFORE may be empty
	watch       chan ganginfo.Status
	windows     []ganginfo.WindowStatus
	quarantined []ganginfo.QuarantineStatus
	tokens      []auth.Token
	fail        error
	leader      string
	isFollower  bool
	// If arrived and hold are set, Submit sends on arrived, and then waits until hold is closed.
	submitStarted, submitGate chan struct{}
}

func (s *fakeScheduler) Submit(_ context.Context, specs []gang.Spec) ([]ganginfo.Status, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.submitGate != nil {
		s.submitStarted <- struct{}{}
		<-s.submitGate
	}
	if s.fail != nil {
		return nil, s.fail
	}
	var accepted []ganginfo.Status
	for _, spec := range specs {
		id := gang.NewID(spec.Name, [5]byte{byte(len(s.gangs))})
		g := ganginfo.Status{Record: gang.Record{Version: 1, ID: id, State: gang.Queued, Tenant: spec.Tenant, Tier: spec.Tier, GPUs: spec.GPUs}}
		s.gangs = append(s.gangs, g)
		accepted = append(accepted, g)
	}
	return accepted, nil
}

func (s *fakeScheduler) Gang(_ context.Context, id gang.ID) (ganginfo.Status, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range s.gangs {
		if g.ID == id {
			return g, s.fail
		}
	}
	return ganginfo.Status{}, fmt.Errorf("%w: %s", gang.ErrNotFound, id)
}

func (s *fakeScheduler) Cancel(_ context.Context, id gang.ID) (ganginfo.Status, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.gangs {
		if g := &s.gangs[i]; g.ID == id {
			g.State = gang.Stopping
			g.Target = gang.Cancelled
			return *g, nil
		}
	}
	return ganginfo.Status{}, gang.ErrNotFound
}

func (s *fakeScheduler) Update(context.Context, gang.ID, gang.Update) error { return nil }

func (s *fakeScheduler) Hold(_ context.Context, id gang.ID, held bool, _ gang.Actor) (ganginfo.Status, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.gangs {
		if g := &s.gangs[i]; g.ID == id {
			if g.State != gang.Queued {
				return *g, fmt.Errorf("hold gang %s: it is %s: %w", id, g.State, gang.ErrNotWaiting)
			}
			g.Held = held
			return *g, nil
		}
	}
	return ganginfo.Status{}, gang.ErrNotFound
}

func (s *fakeScheduler) Reorder(_ context.Context, id, before gang.ID, last bool) (ganginfo.Status, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reorders = append(s.reorders, fmt.Sprint(id, " ", before, " ", last))
	return ganginfo.Status{Record: gang.Record{ID: id, State: gang.Queued}}, s.fail
}

func (s *fakeScheduler) Explain(ctx context.Context, id gang.ID) (ganginfo.Explanation, error) {
	g, err := s.Gang(ctx, id)
	return ganginfo.Explanation{Status: g, Waiting: 7}, err
}

func (s *fakeScheduler) Shares(context.Context) (client.Shares, error) {
	return client.Shares{Capacity: 16, Tenants: []client.TenantShare{{Name: "a"}}, Tiers: []client.TierShare{}}, s.fail
}

func (s *fakeScheduler) Windows(context.Context) ([]ganginfo.WindowStatus, error) {
	return append([]ganginfo.WindowStatus{}, s.windows...), s.fail
}

func (s *fakeScheduler) PlanWindow(_ context.Context, w gang.Window) error {
	if err := w.Validate(); err != nil {
		return err
	}
	s.windows = append(s.windows, ganginfo.WindowStatus{Window: w})
	return s.fail
}

func (s *fakeScheduler) CancelWindow(_ context.Context, name string) error {
	kept := slices.DeleteFunc(slices.Clone(s.windows), func(w ganginfo.WindowStatus) bool { return w.Name == name })
	if len(kept) == len(s.windows) {
		return fmt.Errorf("call %s off: %w", name, gang.ErrNoWindow)
	}
	s.windows = kept
	return s.fail
}

func (s *fakeScheduler) Pools(context.Context) (client.Pools, error) {
	return client.Pools{Pools: []client.PoolStatus{{Name: "spot", Wanted: 2}}}, s.fail
}

func (s *fakeScheduler) Quarantines(context.Context) ([]ganginfo.QuarantineStatus, error) {
	return append([]ganginfo.QuarantineStatus{}, s.quarantined...), s.fail
}

func (s *fakeScheduler) EndQuarantine(_ context.Context, gpu string) error {
	if len(s.quarantined) == 0 || s.quarantined[0].UUID != gpu {
		return fmt.Errorf("end that of %s: %w", gpu, gang.ErrNoQuarantine)
	}
	s.quarantined = nil
	return s.fail
}

func (s *fakeScheduler) Gangs(_ context.Context, want ganginfo.Selection) (list []ganginfo.Status, total int, err error) {
	list = []ganginfo.Status{}
	for _, g := range s.gangs {
		if !want.Matches(&g.Record) {
			continue
		}
		total++
		if len(list) < want.Limit {
			list = append(list, g)
		}
	}
	return list, total, s.fail
}

func (s *fakeScheduler) Nodes(_ context.Context, only ...string) ([]client.NodeStatus, error) {
	return slices.DeleteFunc(slices.Clone(s.nodes), func(n client.NodeStatus) bool {
		return len(only) > 0 && !slices.Contains(only, n.ID) && !slices.Contains(only, n.Name)
	}), s.fail
}

func (s *fakeScheduler) Watch(_ context.Context, id gang.ID) (<-chan ganginfo.Status, error) {
	if s.watch == nil {
		return nil, fmt.Errorf("%w: %s", gang.ErrNotFound, id)
	}
	return s.watch, nil
}

func (s *fakeScheduler) Ready() error { return s.fail }

func (s *fakeScheduler) WhyNotLeading() error { return nil }

func (s *fakeScheduler) Leader() (string, bool) { return s.leader, !s.isFollower }

// fakeBlobs is an in-memory blob store.
type fakeBlobs map[string]string

func (b fakeBlobs) Open(_ context.Context, key string) (io.ReadSeekCloser, error) {
	text, ok := b[key]
	if !ok {
		return nil, fmt.Errorf("open %s: %w", key, fs.ErrNotExist)
	}
	return nopCloser{bytes.NewReader([]byte(text))}, nil
}

// serve starts a server on loopback, backed by the fake scheduler.
func serve(t *testing.T, s *fakeScheduler, b Blobs, adjust ...func(*Server)) *httptest.Server {
	t.Helper()
	server, err := New(Options{Scheduler: s, Blobs: b, Registry: prometheus.NewRegistry(), Log: hclog.NewNullLogger(), Levels: []string{"spine", "leaf"}})
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range adjust {
		f(server)
	}
	ts := httptest.NewServer(server.Handler())
	t.Cleanup(ts.Close)
	return ts
}

// call sends one request, checks it against the OpenAPI document, and returns the response and its body.
func call(t *testing.T, method, url, contentType, body string, headers ...string) (*http.Response, string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if contentType != "" {
		r.Header.Set("Content-Type", contentType)
	}
	for i := 0; i+1 < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	checkAgainstDocument(t, response, body, text)
	return response, string(text)
}

func (s *fakeScheduler) ForceRelease(ctx context.Context, id gang.ID, by gang.Actor) (ganginfo.Status, error) {
	return s.Hold(ctx, id, false, by)
}
