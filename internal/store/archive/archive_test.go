package archive

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/blob"
)

func openArchive(t *testing.T) *Archive {
	t.Helper()
	store, err := blob.Open(t.Context(), "file://"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	return &Archive{Store: store}
}

// newGangWithResult returns a finished gang, and stores text as its result.
func (a *Archive) newGangWithResult(t *testing.T, name string, at time.Time, text string) ganginfo.Status {
	t.Helper()
	g := ganginfo.Status{Spec: &gang.Spec{Name: name, GPUs: 8, Template: "ddim"}, AvoidNames: []string{"client-1"}}
	g.ID = gang.NewID(name, [5]byte{1})
	g.State = gang.Succeeded
	g.Times.Ended = at.UnixMilli()
	result, err := a.Store.PutContent(t.Context(), gang.ResultPrefix(g.ID), strings.NewReader(text), ".txt", "text/plain")
	if err != nil {
		t.Fatal(err)
	}
	g.Artifact = &result
	return g
}

func TestFind_ReturnsTheGangAsFirstArchived(t *testing.T) {
	a := openArchive(t)
	g := a.newGangWithResult(t, "sea", time.Unix(1_800_000_000, 0), "a sea")
	if _, err := a.Find(t.Context(), g.ID); !errors.Is(err, gang.ErrNotFound) {
		t.Errorf("Find before Keep returned %v, want ErrNotFound", err)
	}
	again := g
	again.Why = "Consul was set back"
	for _, kept := range []ganginfo.Status{g, g, again} { // a caller that missed the response repeats the call
		if err := a.Keep(t.Context(), kept); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := a.Find(t.Context(), g.ID); err != nil || !reflect.DeepEqual(got, g) {
		t.Errorf("Find = %+v, %v, want the gang as first archived", got, err)
	}
}

func TestExpire_VisitsAKeptGangOnce(t *testing.T) {
	a := openArchive(t)
	end := time.Date(2026, 12, 1, 10, 30, 0, 0, time.UTC)
	g := a.newGangWithResult(t, "sea", end, "a sea")
	check(t, a.Keep(t.Context(), g))
	countVisits := func(expire func(context.Context, Expiry) (bool, error), e Expiry, verdict Verdict) (n int) {
		e.Decide = func(context.Context, gang.ID, *ganginfo.Status) (Verdict, error) {
			n++
			return verdict, nil
		}
		must(expire(t.Context(), e))
		return n
	}
	countScanned := func() (n int) {
		check(t, a.Scan(t.Context(), func(time.Time) bool { return true }, func(ganginfo.Status) error {
			n++
			return nil
		}))
		return n
	}
	due := Expiry{Before: end.Add(time.Hour)}

	early := countVisits(a.Expire, Expiry{Before: end}, Removed)
	skipped := countVisits(a.Expire, Expiry{Before: due.Before, Skip: map[gang.ID]bool{g.ID: true}}, Removed)
	if early+skipped > 0 {
		t.Errorf("Expire made %d visits before the gang was due and %d to a skipped gang, want none", early, skipped)
	}
	first := countVisits(a.Expire, due, Kept)
	second := countVisits(a.Expire, due, Kept)
	if first != 1 || second != 0 || countScanned() != 1 {
		t.Errorf("two calls of Expire made %d and %d visits, and Scan found %d gangs, want 1, 0 and 1", first, second, countScanned())
	}
	check(t, a.Keep(t.Context(), g)) // archive it again, as happens after a dependent gang has made the leader load it
	if countScanned() != 1 {
		t.Errorf("Scan found %d gangs, want 1", countScanned())
	}
	if n := countVisits(a.ExpireKept, due, Removed); n != 1 {
		t.Errorf("ExpireKept made %d visits, want 1", n)
	}
}
