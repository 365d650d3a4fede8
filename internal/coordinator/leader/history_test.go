package leader

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/archive"
	"github.com/gangd/gangd/internal/store/blob"
)

// apiFixture serves the HTTP API from a real loop and archive. Consul keeps two finished gangs.
type apiFixture struct {
	*archive.Archive
	t       *testing.T
	loop    *Loop
	handler http.Handler
	down    atomic.Bool
	// beforeList runs between a list's reads of Consul and of the archive.
	beforeList func()
}

type leadingLoop struct {
	*Loop
	fixture *apiFixture
}

func (l leadingLoop) Gangs(ctx context.Context, want ganginfo.Selection) ([]ganginfo.Status, int, error) {
	if l.fixture.beforeList != nil {
		defer l.fixture.beforeList()
	}
	return l.Loop.Gangs(ctx, want)
}

func (leadingLoop) Ready() error           { return nil }
func (leadingLoop) Leader() (string, bool) { return "", true }

var errStoreDown = errors.New("connection refused")

func (s *apiFixture) Submitted(ctx context.Context, key string) ([]gang.ID, error) {
	if s.down.Load() {
		return nil, errStoreDown
	}
	return s.Archive.Submitted(ctx, key)
}

func (s *apiFixture) List(ctx context.Context, want ganginfo.Selection, until *ganginfo.Cursor) (ganginfo.ArchivePage, error) {
	if s.down.Load() {
		return ganginfo.ArchivePage{}, errStoreDown
	}
	return s.Archive.List(ctx, want, until)
}

func (s *apiFixture) Replay(ctx context.Context, specs []gang.Spec) ([]ganginfo.Status, error) {
	return s.loop.Replay(ctx, specs)
}

func withAPI(t *testing.T, f func(s *apiFixture)) {
	store, err := blob.Open(t.Context(), "file://"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	s := &apiFixture{Archive: &archive.Archive{Store: store}}
	withLoop(t, func(t *testing.T, ctx context.Context, b *harness) {
		s.t = t
		s.loop = b.loop
		server, err := api.New(api.Options{Scheduler: leadingLoop{b.loop, s}, Arrays: b.loop, History: s, Registry: prometheus.NewRegistry(), Log: hclog.NewNullLogger()})
		err = errors.Join(err, s.Indexer().Step(ctx))
		if err != nil {
			t.Fatal(err)
		}
		s.handler = server.Handler()
		s.submit("running", "") // takes all GPUs, so that the others can be cancelled at once
		f(s)
	}, func(cfg *LoopConfig) {
		cfg.Archive = s
		cfg.Core.MaxFinished = 2
	})
}

func (s *apiFixture) call(method, path, body string, headers ...string) (w *httptest.ResponseRecorder, list client.Gangs) {
	w = httptest.NewRecorder()
	r := httptest.NewRequest(method, path, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	s.handler.ServeHTTP(w, r)
	_ = json.Unmarshal(w.Body.Bytes(), &list) // errors have no gangs
	return w, list
}

func gangJSON(name, more string) string {
	return fmt.Sprintf(`{"name": %q, "template": "ddim", "tier": "production", "gpus": 8%s}`, name, more)
}

func (s *apiFixture) submit(name, more string) []client.Gang {
	w, list := s.call("POST", "/v1/gangs", gangJSON(name, more))
	if w.Code != http.StatusCreated {
		s.t.Fatalf("submit %s: %s", name, w.Body)
	}
	return list.Gangs
}

// cancel cancels gangs, and returns once those that exceed Consul's limit are archived.
func (s *apiFixture) cancel(gangs ...client.Gang) {
	for _, g := range gangs {
		if _, err := s.loop.Cancel(s.t.Context(), gang.ID(g.ID)); err != nil {
			s.t.Fatal(err)
		}
	}
	time.Sleep(10 * time.Second) // virtual time
	synctest.Wait()
}

// names returns the gang names from all pages of a list.
func (s *apiFixture) names(query string) string {
	var names []string
	for cursor := ""; ; {
		w, page := s.call("GET", "/v1/gangs?"+query+"&cursor="+cursor, "")
		if w.Code != http.StatusOK || page.Incomplete != "" {
			s.t.Fatalf("%s: %s", query, w.Body)
		}
		for _, g := range page.Gangs {
			if g.ArrayCounts != nil {
				names = append(names, gang.ID(g.Array.ID).Name()+strings.TrimPrefix(fmt.Sprint(g.ArrayCounts), "map"))
			} else {
				names = append(names, gang.ID(g.ID).Name())
			}
		}
		cursor = page.Next
		if cursor == "" {
			return strings.Join(names, " ")
		}
	}
}

func TestList_MergesConsulAndTheArchive(t *testing.T) {
	withAPI(t, func(s *apiFixture) {
		late := s.submit("late", `, "labels": {"run": "7"}`)
		s.cancel(s.submit("mine", `, "tenant": "alice", "labels": {"run": "7"}`)...)
		done := s.submit("done", `, "array": "0-2"`)
		busy := s.submit("busy", `, "array": "0-2"`)
		s.cancel(done[2], done[0], done[1])
		s.cancel(busy[0])
		s.cancel(late...)
		for _, limit := range []int{1, 2, 100} {
			for query, want := range map[string]string{
				"":                             "running busy-1 busy-2 busy-0 done-2 done-1 done-0 mine late",
				"sort=oldest":                  "running late mine done-0 done-1 done-2 busy-0 busy-1 busy-2",
				"group=arrays":                 "running busy[cancelled:1 queued:2] done[cancelled:3] mine late",
				"group=arrays&sort=queue":      "running busy[cancelled:1 queued:2] done[cancelled:3] mine late",
				"group=arrays&sort=newest":     "busy[cancelled:1 queued:2] done[cancelled:3] mine late running",
				"group=arrays&state=cancelled": "busy[cancelled:1] done[cancelled:3] mine late",
				"array=" + done[0].Array.ID:    "done-2 done-1 done-0",
				"tenant=alice":                 "mine",
				"tenant=alice&archived=false":  "",
				"label=run=7":                  "mine late",
			} {
				if got := s.names(fmt.Sprint(query, "&limit=", limit)); got != want {
					s.t.Errorf("%s with limit %d: got %q, want %q", query, limit, got, want)
				}
			}
		}
		if _, all := s.call("GET", "/v1/gangs", ""); all.Total != 9 || all.TotalIsMinimum {
			s.t.Errorf("a whole list counts %d, as a minimum: %t", all.Total, all.TotalIsMinimum)
		}
	})
}

func TestList_GroupsAnArrayThatIsPartlyArchived(t *testing.T) {
	withAPI(t, func(s *apiFixture) {
		s.cancel(s.submit("first", "")...)
		e := s.submit("sweep", `, "array": "0-4"`)
		s.cancel(e[0], e[2], e[4], e[1], e[3])
		for sort, want := range map[string]string{"active": "running sweep[cancelled:5] first", "oldest": "running first sweep[cancelled:5]"} {
			if got := s.names("group=arrays&limit=1&sort=" + sort); got != want {
				s.t.Errorf("%s: got %q", sort, got)
			}
		}
	})
}

func TestList_GangsThatMoveAreListedOnce(t *testing.T) {
	withAPI(t, func(s *apiFixture) {
		a := s.submit("a", "")
		s.cancel(a...)
		for _, name := range []string{"b", "c", "d"} {
			s.cancel(s.submit(name, "")...)
		}
		s.beforeList = func() {
			s.cancel(s.submit("other", `, "tenant": "bob"`)...)
			s.submit("next", fmt.Sprintf(`, "after_any": [%q]`, a[0].ID)) // moves gang a back to Consul
		}
		if got := s.names("tenant=default&sort=newest&limit=2&state=finished"); got != "d c b a" {
			s.t.Errorf("got %q", got)
		}
	})
}

func TestList_DuringAnOutage(t *testing.T) {
	withAPI(t, func(s *apiFixture) {
		s.down.Store(true)
		for query, want := range map[string]client.Incomplete{"state=active": "", "archived=false": "", "": client.ArchiveUnavailable} {
			if w, list := s.call("GET", "/v1/gangs?"+query, ""); len(list.Gangs) != 1 || list.Incomplete != want {
				s.t.Errorf("%q: %s", query, w.Body)
			}
		}
	})
}

func TestReplay_OutlastsArchiving(t *testing.T) {
	withAPI(t, func(s *apiFixture) {
		body := "[" + gangJSON("one", "") + "," + gangJSON("sweep", `, "array": "3,5"`) + "]"
		_, first := s.call("POST", "/v1/gangs", body, "Idempotency-Key", "nightly")
		replay := func(when string) {
			w, again := s.call("POST", "/v1/gangs", body, "Idempotency-Key", "nightly")
			if w.Header().Get("Idempotent-Replayed") != "true" || len(again.Gangs) != 3 {
				s.t.Fatalf("%s: %s", when, w.Body)
			}
			for i, g := range again.Gangs {
				if g.ID != first.Gangs[i].ID {
					s.t.Errorf("%s: got %s, want %s", when, g.ID, first.Gangs[i].ID)
				}
			}
			if w, _ := s.call("POST", "/v1/gangs", gangJSON("other", ""), "Idempotency-Key", "nightly"); w.Code != http.StatusUnprocessableEntity {
				s.t.Errorf("%s, other gangs: %s", when, w.Body)
			}
		}
		replay("in Consul")
		s.cancel(first.Gangs[2], first.Gangs[0], first.Gangs[1])
		for i := range 3 {
			replay(fmt.Sprint(i+1, " archived"))
			s.cancel(s.submit("filler", "")...)
		}
	})
}

func TestReplay_DuringAnOutage(t *testing.T) {
	withAPI(t, func(s *apiFixture) {
		s.down.Store(true)
		for _, c := range []struct {
			key, isNew string
			want       int
		}{
			{"", "", http.StatusCreated},
			{"nightly", "", http.StatusServiceUnavailable},
			{"nightly", "true", http.StatusCreated},
			{"nightly", "", http.StatusCreated},                               // Consul has it now
			{"ABCDEFGHIJKLMNOPQRSTUVWX27", "", http.StatusServiceUnavailable}, // a key of the Go client is no exception
		} {
			if w, _ := s.call("POST", "/v1/gangs", gangJSON("sea", ""), "Idempotency-Key", c.key, client.NewKeyHeader, c.isNew); w.Code != c.want {
				s.t.Errorf("%+v: %s", c, w.Body)
			}
		}
	})
}
