package archive

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/blob/blobtest"
	"github.com/gangd/gangd/internal/video"
)

var noon = time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func check(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func openAt(t *testing.T, url string) *Archive {
	store := must(blob.Open(t.Context(), url))
	t.Cleanup(func() { store.Close() })
	return &Archive{Store: store}
}

func newFinishedGang(name, tenant string, accepted time.Time) ganginfo.Status {
	seq := uint64(accepted.UnixMicro())
	return ganginfo.Status{
		Record: gang.Record{
			Version: gang.SchemaVersion, ID: gang.NewID(name, gang.Unique(seq)), Seq: seq, State: gang.Succeeded, Tenant: tenant, Tier: "production",
			Template: "ddim", Accepted: accepted.UnixMilli(), Times: gang.Times{Ended: accepted.UnixMilli()},
		},
		Spec: &gang.Spec{Name: name, Tenant: tenant, Template: "ddim", Model: "wan@2.1"},
	}
}

// listNames returns the names of the gangs on all pages of a list.
func (a *Archive) listNames(t *testing.T, want ganginfo.Selection) string {
	t.Helper()
	var names []string
	for want.Limit = 2; ; {
		page := must(a.List(t.Context(), want, nil))
		for _, g := range page.Gangs {
			names = append(names, g.Name())
		}
		want.After = page.Next
		if page.Next == nil {
			return strings.Join(names, " ")
		}
	}
}

func finishBackfill(t *testing.T, indexer *Indexer) {
	t.Helper()
	for first := true; first || indexer.Backlog() > 0; first = false {
		check(t, indexer.Step(t.Context()))
	}
}

func TestList_FiltersAndOrders(t *testing.T) {
	for _, url := range []string{"file://" + t.TempDir(), blobtest.NewS3(t).URL + "&prefix=site/"} {
		a := openAt(t, url)
		for i, name := range []string{"a", "b", "c", "a", "e", "ab"} {
			g := newFinishedGang(name, []string{"alice", "bob"}[i%2], noon.Add(time.Duration(i*i)*7*time.Hour))
			if name == "c" {
				g.State = gang.Failed
				g.Tier = "background"
				g.Spec.Model = "wan@2.2"
				g.Spec.Submitter = "carol"
				g.Spec.User = "first@laptop"
				g.Spec.Labels = map[string]string{"run": "secret, 7", "empty": ""}
				g.Spec.Params = []byte(`"secret"`)
			}
			check(t, a.Keep(t.Context(), g))
		}
		for _, c := range []struct {
			want  ganginfo.Selection
			names string
		}{
			{ganginfo.Selection{}, "ab e a c b a"},
			{ganginfo.Selection{Order: ganginfo.OldestFirst}, "a b c a e ab"},
			{ganginfo.Selection{Order: ganginfo.NewestFirst, Tenant: "bob"}, "ab a b"},
			{ganginfo.Selection{Name: "a"}, "a a"},
			{ganginfo.Selection{Name: "a", Tenant: "bob"}, "a"},
			{ganginfo.Selection{Name: "unknown"}, ""},
			{ganginfo.Selection{Prefix: "a"}, "ab a a"},
			{ganginfo.Selection{States: []gang.State{gang.Failed}, Tier: "background", Template: "ddim"}, "c"},
			{ganginfo.Selection{Model: "wan@2.2"}, "c"},
			{ganginfo.Selection{User: "first@laptop"}, "c"},
			{ganginfo.Selection{Owner: &gang.Owner{Token: "carol", User: "first@laptop"}}, "c"},
			{ganginfo.Selection{Owner: &gang.Owner{Token: "carol"}}, ""},
			{ganginfo.Selection{Submitter: "carol", Labels: map[string]string{"run": "secret, 7", "empty": ""}}, "c"},
			{ganginfo.Selection{Labels: map[string]string{"run": "secret"}}, ""},
			{ganginfo.Selection{Since: noon.Add(7 * time.Hour).UnixMilli(), Until: noon.Add(63 * time.Hour).UnixMilli()}, "c b"},
			{ganginfo.Selection{Order: ganginfo.OldestFirst, Since: noon.Add(7 * time.Hour).UnixMilli(), Until: noon.Add(63 * time.Hour).UnixMilli()}, "b c"},
		} {
			if got := a.listNames(t, c.want); got != c.names {
				t.Errorf("%s: %+v lists %q, want %q", url, c.want, got, c.names)
			}
		}
		for _, key := range must(a.Store.Keys(t.Context(), "index/")) {
			if strings.Contains(key, "secret") || must(a.Store.Stat(t.Context(), key)).Bytes != 0 {
				t.Errorf("index entry %s has a body, or reveals a label's value", key)
			}
		}
		remove := func(ctx context.Context, _ gang.ID, g *ganginfo.Status) (Verdict, error) {
			return Removed, a.Store.Remove(ctx, a.Entries(g)...)
		}
		must(a.Expire(t.Context(), Expiry{Before: noon.Add(30 * day), Decide: remove}))
		if left := must(a.Store.Keys(t.Context(), "index/")); len(left) > 0 {
			t.Errorf("after expiry the index has %v, want nothing", left)
		}
	}
}

func TestList_SparseFilterStopsAtBudget(t *testing.T) {
	a := openArchive(t)
	for i := range 7 {
		check(t, a.Keep(t.Context(), newFinishedGang("sea", "alice", noon.Add(time.Duration(i)*time.Second))))
	}
	q := query[int]{collection: a.collection(), scopes: []string{a.collection().tenantScope("")}, limit: 10, budget: 3, accepts: func(*entry) bool { return false }}
	var stops []int64
	for {
		_, last, err := q.run(t.Context())
		check(t, err)
		if last == nil {
			break
		}
		q.after = last.seq
		stops = append(stops, (last.accepted-noon.UnixMilli())/1000)
	}
	if !slices.Equal(stops, []int64{4, 1}) {
		t.Errorf("the queries stopped at entries %v, want [4 1]", stops)
	}
}

func TestList_LargestArrayIsOneRow(t *testing.T) {
	dir := t.TempDir()
	a := openAt(t, "file://"+dir)
	array := newFinishedGang("sweep", "bob", noon.Add(time.Second))
	check(t, a.Keep(t.Context(), newFinishedGang("mine", "alice", noon)))
	for i := range gang.MaxArraySize {
		g := array
		g.ID = array.ID.Element(i)
		g.Seq = array.Seq + uint64(i)
		g.Array = &gang.ArrayElement{ID: array.ID, Index: i, Size: gang.MaxArraySize}
		if i == gang.MaxArraySize-1 { // store only the last element's record, because the list reads no other
			check(t, a.Keep(t.Context(), g))
			continue
		}
		name := filepath.Join(dir, a.IndexKeys(&g)[0])
		check(t, os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, nil, 0o644))
	}
	page := must(a.List(t.Context(), ganginfo.Selection{Limit: 1, GroupArrays: true}, nil))
	if len(page.Gangs) != 1 || len(page.Gangs[0].Elements) != gang.MaxArraySize {
		t.Fatalf("got %d rows, want one with all elements", len(page.Gangs))
	}
	if rest := a.listNames(t, ganginfo.Selection{After: page.Next, GroupArrays: true}); rest != "mine" {
		t.Errorf("the next page has %q, want mine", rest)
	}
}

func TestList_SkipsAndRemovesEntriesWithoutRecords(t *testing.T) {
	a := openArchive(t)
	gone := newFinishedGang("gone", "alice", noon.Add(time.Second))
	check(t, a.Keep(t.Context(), newFinishedGang("sea", "alice", noon)), a.Keep(t.Context(), gone), a.Store.Remove(t.Context(), a.collection().recordKey(string(gone.ID))))
	if got := a.listNames(t, ganginfo.Selection{}); got != "sea" || len(must(a.Store.Keys(t.Context(), a.collection().tenantScope("")))) != 1 {
		t.Errorf("listed %q, want only sea, with one index entry", got)
	}
}

func TestKeep_IndexesTheExistingRecordOnConflict(t *testing.T) {
	a := openArchive(t)
	g := newFinishedGang("sea", "alice", noon)
	again := g
	again.State = gang.Failed // Consul was restored from a snapshot
	check(t, a.Keep(t.Context(), g), a.Keep(t.Context(), again), a.Redact(t.Context(), g.ID))
	if got := a.listNames(t, ganginfo.Selection{}); got != "sea" {
		t.Errorf("listed %q, want only sea, with one index entry", got)
	}
}

func TestIndexer_IndexesArchivesOfEarlierReleases(t *testing.T) {
	for release, want := range map[string]string{"6e0c557": "archived", "2957c51d": "archived archived-array archived-array"} {
		dir := t.TempDir()
		check(t, os.CopyFS(dir, os.DirFS("../../../e2e/compat/testdata/"+release+"/blob")))
		a := openAt(t, "file://"+dir)
		videos := &Videos{Store: a.Store}
		indexing := func() bool { return must(a.List(t.Context(), ganginfo.Selection{Limit: 1}, nil)).Indexing }
		before := indexing()
		check(t, a.Indexer().Step(t.Context())) // this leader stops after its first step
		if !before || !indexing() {
			t.Errorf("%s: Indexing is false before the backfill has finished", release)
		}
		finishBackfill(t, a.Indexer())
		finishBackfill(t, videos.Indexer())
		if got := strings.Fields(a.listNames(t, ganginfo.Selection{})); strings.Join(slices.Sorted(slices.Values(got)), " ") != want || indexing() {
			t.Errorf("%s: listed %v, want all of the release's gangs and a finished index", release, got)
		}
		if page := must(videos.List(t.Context(), video.ListOptions{Limit: 10}, 0)); len(page.Videos) != 1 || page.Indexing {
			t.Errorf("%s: listed %+v, want one video and a finished index", release, page)
		}
	}
}

// This test runs no indexer, because an indexer would rewrite any entries that this release cannot read, and hide the failure.
func TestList_ReadsEntriesOfEarlierRelease(t *testing.T) {
	dir := t.TempDir()
	check(t, os.CopyFS(dir, os.DirFS("../../../e2e/compat/testdata/3bb55ab6/blob")))
	a := openAt(t, "file://"+dir)
	for want, selection := range map[string]ganginfo.Selection{
		"archived-array archived-array archived": {Tenant: "billed"},
		"archived-array archived-array":          {Name: "archived-array"},
		"archived":                               {Tier: "background", Labels: map[string]string{"project": "search"}},
	} {
		if got := a.listNames(t, selection); got != want {
			t.Errorf("%+v: listed %q, want %q", selection, got, want)
		}
	}
	for _, tenant := range []string{"", "acme"} {
		page := must((&Videos{Store: a.Store}).List(t.Context(), video.ListOptions{Tenant: tenant, Limit: 10}, 0))
		if len(page.Videos) != 1 || page.Indexing {
			t.Errorf("tenant %q: listed %+v, want one video and a finished index", tenant, page)
		}
	}
}

func TestIndexer_ResumesTheStoredBacklog(t *testing.T) {
	a := openArchive(t)
	for _, g := range []ganginfo.Status{newFinishedGang("done", "alice", noon), newFinishedGang("left", "alice", noon.Add(-time.Hour))} {
		must(a.collection().put(t.Context(), string(g.ID), g.Times.Ended, g)) // stores the record without index entries
	}
	const stored = `{"backlog":{"2026-12-01T11":0},"open":["2026-12-01T12"],"open_from":"2026-12-01T13"}` // the format of release 0.5
	check(t, a.Store.Replace(t.Context(), a.collection().progressKey(), []byte(stored), "application/json"))
	finishBackfill(t, a.Indexer())
	if got := a.listNames(t, ganginfo.Selection{}); got != "left" {
		t.Errorf("after the stored backlog, listed %q, want only the gang in that backlog", got)
	}
	check(t, a.Store.Replace(t.Context(), a.collection().progressKey(), []byte("{"), "application/json"))
	finishBackfill(t, a.Indexer())
	if got := a.listNames(t, ganginfo.Selection{}); got != "done left" {
		t.Errorf("after starting over, listed %q, want both gangs", got)
	}
}

func TestJournal_RetainsValuesForADay(t *testing.T) {
	j := openArchive(t).submissions()
	late := noon.Add(12*time.Hour - time.Second)
	check(t, j.store.Mark(t.Context(), j.key(late, "key", "sea"), j.key(late, "other", "lake")))
	for _, c := range []struct {
		age  time.Duration
		want string
	}{{0, "[sea]"}, {day, "[sea]"}, {day + time.Second, "[]"}} {
		check(t, j.expire(t.Context(), late.Add(c.age)))
		if got := must(j.find(t.Context(), late.Add(c.age), "key")); fmt.Sprint(got) != c.want {
			t.Errorf("after %s, find returned the wrong values %v", c.age, got)
		}
	}
	if left := must(j.store.Keys(t.Context(), "index/")); len(left) > 0 {
		t.Errorf("the journal still has %v, want nothing", left)
	}
}

func TestVideos_IdempotencyKeyOutlastsShortRetention(t *testing.T) {
	v := &Videos{Store: openArchive(t).Store}
	r := video.Record{ID: video.NewID("secret", "alice", "key"), Seq: 7, State: video.Failed, Tenant: "alice", Ended: time.Now().Add(-3 * time.Hour).UnixMilli()}
	check(t, v.Keep(t.Context(), r))
	must(v.Expire(t.Context(), time.Now()))
	if left := must(v.Store.Keys(t.Context(), v.collection().indexFolder())); len(left) > 0 || must(v.DeletedSeq(t.Context(), r.ID, "alice")) != r.Seq {
		t.Errorf("the index has %v, want no entries and a recorded deletion", left)
	}
}
