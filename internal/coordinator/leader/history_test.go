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

func (fixture *apiFixture) Submitted(ctx context.Context, key string) ([]gang.ID, error) {
	if fixture.down.Load() {
		return nil, errStoreDown
	}
	return fixture.Archive.Submitted(ctx, key)
}

func (fixture *apiFixture) List(ctx context.Context, want ganginfo.Selection, until *ganginfo.Cursor) (ganginfo.ArchivePage, error) {
	if fixture.down.Load() {
		return ganginfo.ArchivePage{}, errStoreDown
	}
	return fixture.Archive.List(ctx, want, until)
}

func (fixture *apiFixture) Replay(ctx context.Context, specs []gang.Spec) ([]ganginfo.Status, error) {
	return fixture.loop.Replay(ctx, specs)
}

func withAPI(t *testing.T, f func(fixture *apiFixture)) {
	store, err := blob.Open(t.Context(), "file://"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	fixture := &apiFixture{Archive: &archive.Archive{Store: store}}
	withLoop(t, func(t *testing.T, ctx context.Context, h *harness) {
		fixture.t = t
		fixture.loop = h.loop
		server, err := api.New(api.Options{Scheduler: leadingLoop{h.loop, fixture}, Arrays: h.loop, History: fixture, Registry: prometheus.NewRegistry(), Log: hclog.NewNullLogger()})
		err = errors.Join(err, fixture.Indexer().Step(ctx))
		if err != nil {
			t.Fatal(err)
		}
		fixture.handler = server.Handler()
		fixture.submit("running", "") // this gang takes all GPUs, so that later gangs stay queued and can be cancelled immediately
		f(fixture)
	}, func(cfg *LoopConfig) {
		cfg.Archive = fixture
		cfg.Core.MaxFinished = 2
	})
}

func (fixture *apiFixture) call(method, path, body string, headers ...string) (w *httptest.ResponseRecorder, list client.Gangs) {
	w = httptest.NewRecorder()
	r := httptest.NewRequest(method, path, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	fixture.handler.ServeHTTP(w, r)
	_ = json.Unmarshal(w.Body.Bytes(), &list) // errors have no gangs
	return w, list
}

// gangJSON returns the JSON of a gang. extraFields is appended to the object's fields, and must start with a comma.
func gangJSON(name, extraFields string) string {
	return fmt.Sprintf(`{"name": %q, "template": "ddim", "tier": "production", "gpus": 8%s}`, name, extraFields)
}

func (fixture *apiFixture) submit(name, extraFields string) []client.Gang {
	w, list := fixture.call("POST", "/v1/gangs", gangJSON(name, extraFields))
	if w.Code != http.StatusCreated {
		fixture.t.Fatalf("submit %s: %s", name, w.Body)
	}
	return list.Gangs
}

// cancel cancels gangs, and returns once those that exceed Consul's limit are archived.
func (fixture *apiFixture) cancel(gangs ...client.Gang) {
	for _, g := range gangs {
		if _, err := fixture.loop.Cancel(fixture.t.Context(), gang.ID(g.ID)); err != nil {
			fixture.t.Fatal(err)
		}
	}
	time.Sleep(10 * time.Second) // virtual time
	synctest.Wait()
}

// names returns the gang names from all pages of a list.
func (fixture *apiFixture) names(query string) string {
	var names []string
	for cursor := ""; ; {
		w, page := fixture.call("GET", "/v1/gangs?"+query+"&cursor="+cursor, "")
		if w.Code != http.StatusOK || page.Incomplete != "" {
			fixture.t.Fatalf("%s: %s", query, w.Body)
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
	withAPI(t, func(fixture *apiFixture) {
		late := fixture.submit("late", `, "labels": {"run": "7"}`)
		fixture.cancel(fixture.submit("mine", `, "tenant": "alice", "labels": {"run": "7"}`)...)
		done := fixture.submit("done", `, "array": "0-2"`)
		busy := fixture.submit("busy", `, "array": "0-2"`)
		fixture.cancel(done[2], done[0], done[1])
		fixture.cancel(busy[0])
		fixture.cancel(late...)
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
				if got := fixture.names(fmt.Sprint(query, "&limit=", limit)); got != want {
					fixture.t.Errorf("%s with limit %d: got %q, want %q", query, limit, got, want)
				}
			}
		}
		if _, all := fixture.call("GET", "/v1/gangs", ""); all.Total != 9 || all.TotalIsMinimum {
			fixture.t.Errorf("a whole list counts %d, as a minimum: %t", all.Total, all.TotalIsMinimum)
		}
	})
}

func TestList_GroupsAnArrayThatIsPartlyArchived(t *testing.T) {
	withAPI(t, func(fixture *apiFixture) {
		fixture.cancel(fixture.submit("first", "")...)
		e := fixture.submit("sweep", `, "array": "0-4"`)
		fixture.cancel(e[0], e[2], e[4], e[1], e[3])
		for sort, want := range map[string]string{"active": "running sweep[cancelled:5] first", "oldest": "running first sweep[cancelled:5]"} {
			if got := fixture.names("group=arrays&limit=1&sort=" + sort); got != want {
				fixture.t.Errorf("%s: got %q", sort, got)
			}
		}
	})
}

func TestList_GangsThatMoveAreListedOnce(t *testing.T) {
	withAPI(t, func(fixture *apiFixture) {
		a := fixture.submit("a", "")
		fixture.cancel(a...)
		for _, name := range []string{"b", "c", "d"} {
			fixture.cancel(fixture.submit(name, "")...)
		}
		fixture.beforeList = func() {
			fixture.cancel(fixture.submit("other", `, "tenant": "bob"`)...)
			fixture.submit("next", fmt.Sprintf(`, "after_any": [%q]`, a[0].ID)) // moves gang a back to Consul
		}
		if got := fixture.names("tenant=default&sort=newest&limit=2&state=finished"); got != "d c b a" {
			fixture.t.Errorf("got %q", got)
		}
	})
}

func TestList_DuringAnOutage(t *testing.T) {
	withAPI(t, func(fixture *apiFixture) {
		fixture.down.Store(true)
		for query, want := range map[string]client.Incomplete{"state=active": "", "archived=false": "", "": client.ArchiveUnavailable} {
			if w, list := fixture.call("GET", "/v1/gangs?"+query, ""); len(list.Gangs) != 1 || list.Incomplete != want {
				fixture.t.Errorf("%q: %s", query, w.Body)
			}
		}
	})
}

func TestReplay_OutlastsArchiving(t *testing.T) {
	withAPI(t, func(fixture *apiFixture) {
		body := "[" + gangJSON("one", "") + "," + gangJSON("sweep", `, "array": "3,5"`) + "]"
		_, first := fixture.call("POST", "/v1/gangs", body, "Idempotency-Key", "nightly")
		replay := func(when string) {
			w, again := fixture.call("POST", "/v1/gangs", body, "Idempotency-Key", "nightly")
			if w.Header().Get("Idempotent-Replayed") != "true" || len(again.Gangs) != 3 {
				fixture.t.Fatalf("%s: %s", when, w.Body)
			}
			for i, g := range again.Gangs {
				if g.ID != first.Gangs[i].ID {
					fixture.t.Errorf("%s: got %s, want %s", when, g.ID, first.Gangs[i].ID)
				}
			}
			if w, _ := fixture.call("POST", "/v1/gangs", gangJSON("other", ""), "Idempotency-Key", "nightly"); w.Code != http.StatusUnprocessableEntity {
				fixture.t.Errorf("%s, other gangs: %s", when, w.Body)
			}
		}
		replay("in Consul")
		fixture.cancel(first.Gangs[2], first.Gangs[0], first.Gangs[1])
		for i := range 3 {
			replay(fmt.Sprint(i+1, " archived"))
			fixture.cancel(fixture.submit("filler", "")...)
		}
	})
}

func TestReplay_DuringAnOutage(t *testing.T) {
	withAPI(t, func(fixture *apiFixture) {
		fixture.down.Store(true)
		for _, c := range []struct {
			key, isNew string
			want       int
		}{
			{"", "", http.StatusCreated},
			{"nightly", "", http.StatusServiceUnavailable},
			{"nightly", "true", http.StatusCreated},
			{"nightly", "", http.StatusCreated},                               // Consul has it now
			{"ABCDEFGHIJKLMNOPQRSTUVWX27", "", http.StatusServiceUnavailable}, // a key that the Go client generated is checked like any other
		} {
			if w, _ := fixture.call("POST", "/v1/gangs", gangJSON("sea", ""), "Idempotency-Key", c.key, client.NewKeyHeader, c.isNew); w.Code != c.want {
				fixture.t.Errorf("%+v: %s", c, w.Body)
			}
		}
	})
}
