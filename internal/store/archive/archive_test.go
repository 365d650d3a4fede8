package archive

import (
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

func open(t *testing.T, results bool) *Archive {
	t.Helper()
	store, err := blob.Open(t.Context(), "file://"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	return &Archive{Store: store, Results: results}
}

// ended is a gang whose result is the text.
func (a *Archive) ended(t *testing.T, name string, at time.Time, text string) gang.Status {
	t.Helper()
	g := gang.Status{Spec: &gang.Spec{Name: name, GPUs: 8, Template: "ddim"}, AvoidNames: []string{"client-1"}}
	g.ID, g.State, g.Times.Ended = gang.NewID(name, [5]byte{1}), gang.Succeeded, at.UnixMilli()
	result, err := a.Store.PutContent(t.Context(), gang.ResultPrefix(g.ID), strings.NewReader(text), ".txt", "text/plain")
	if err != nil {
		t.Fatal(err)
	}
	g.Artifact = &result
	return g
}

func TestAGangIsFoundAsItWasKept(t *testing.T) {
	a := open(t, true)
	g := a.ended(t, "sea", time.Unix(1_800_000_000, 0), "a sea")
	if _, err := a.Find(t.Context(), g.ID); !errors.Is(err, gang.ErrNotFound) {
		t.Errorf("before it is there: %v", err)
	}
	again := g
	again.Why = "Consul was set back"
	for _, kept := range []gang.Status{g, g, again} { // who did not hear the answer asks again
		if err := a.Keep(t.Context(), kept); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := a.Find(t.Context(), g.ID); err != nil || !reflect.DeepEqual(got, g) {
		t.Errorf("found %+v, %v", got, err)
	}
}

func TestWhatLeavesTheArchive(t *testing.T) {
	end := time.Date(2026, 12, 1, 10, 30, 0, 0, time.UTC)
	for _, c := range []struct {
		name           string
		results, lives bool
		before         time.Time
		gone, left     bool // the gang, its result
	}{
		{"too early", true, false, end, false, true},
		{"with its result", true, false, end.Add(time.Hour), true, false},
		{"without its result", false, false, end.Add(time.Hour), true, true},
		{"a gang that Consul has again", true, true, end.Add(time.Hour), false, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			a := open(t, c.results)
			g := a.ended(t, "sea", end, "a sea")
			part, err := a.Store.PutContent(t.Context(), gang.PartialPrefix(g.ID, 0)+"1/", strings.NewReader("a wave"), "", "")
			if err := errors.Join(err, a.Keep(t.Context(), g)); err != nil {
				t.Fatal(err)
			}
			if more, err := a.Expire(t.Context(), c.before, func(id gang.ID) bool { return c.lives && id == g.ID }); more || err != nil {
				t.Fatalf("more: %t, %v", more, err)
			}
			if _, err := a.Find(t.Context(), g.ID); errors.Is(err, gang.ErrNotFound) != c.gone {
				t.Errorf("the gang: %v", err)
			}
			if _, err := a.Store.Stat(t.Context(), g.Artifact.Key); (err == nil) != c.left {
				t.Errorf("its result: %v", err)
			}
			if _, err := a.Store.Stat(t.Context(), part.Key); (err == nil) != c.left {
				t.Errorf("its partial output: %v", err)
			}
			if left, err := a.Store.Keys(t.Context(), "ended-in/"); err != nil || len(left) != btoi(!c.gone) {
				t.Errorf("by the hour there are %v, %v", left, err)
			}
		})
	}
}

// While gangs leave the archive others make what those made. Whatever comes first, a result is
// there as long as its gang.
func TestAResultThatIsMadeAgainWhileItIsRemoved(t *testing.T) {
	a := open(t, true)
	end := time.Date(2026, 12, 1, 10, 30, 0, 0, time.UTC)
	const gangs = 40
	for i := range gangs {
		if err := a.Keep(t.Context(), a.ended(t, fmt.Sprintf("old-%d", i), end, "a sea")); err != nil {
			t.Fatal(err)
		}
	}
	removed := make(chan error, 1)
	go func() {
		_, err := a.Expire(t.Context(), end.Add(time.Hour), func(gang.ID) bool { return false })
		removed <- err
	}()
	var made []gang.Status
	for i := range gangs {
		made = append(made, a.ended(t, fmt.Sprintf("new-%d", i), end.Add(time.Hour), "a sea"))
	}
	if err := <-removed; err != nil {
		t.Fatal(err)
	}
	for _, g := range made {
		if err := a.Store.Fetch(t.Context(), *g.Artifact, io.Discard); err != nil {
			t.Errorf("gang %s has a result that is gone: %v", g.ID, err)
		}
	}
	if left, err := a.Store.Folders(t.Context(), gang.ArtifactPrefix); err != nil || len(left) != gangs {
		t.Errorf("there are results of %d gangs, %v", len(left), err)
	}
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}
