package upload

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func newStore(t *testing.T) Store {
	blobs, err := blob.Open(t.Context(), "file://"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return Store{Blobs: blobs, DailyBytes: 10}
}

func put(t *testing.T, s Store, at time.Time, owner, content string) gang.Artifact {
	t.Helper()
	a, err := s.Put(t.Context(), at, owner, strings.NewReader(content))
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func TestAvailable_ListsOnlyTheOwnersUploads(t *testing.T) {
	s := newStore(t)
	a := put(t, s, noon, "team/a", "")
	for _, c := range []struct {
		owner string
		after time.Duration
		want  string
	}{{"team/a", 0, a.Key}, {"team/a", day, a.Key}, {"team/a", 2 * day, ""}, {"team", 0, ""}, {"", 0, ""}} {
		files, err := s.Available(t.Context(), noon.Add(c.after), c.owner)
		if err != nil || files[a.SHA256].Key != c.want {
			t.Errorf("case %+v: Available = %v, %v", c, files, err)
		}
	}
}

func TestPut_EnforcesQuotaAndFileSize(t *testing.T) {
	s := newStore(t)
	put(t, s, noon, "a", "0123456789")
	put(t, s, noon, "a", "0123456789")
	put(t, s, noon, "b", "x")
	put(t, s, noon.Add(day), "a", "x")
	for size, want := range map[int]error{1: gang.ErrUploadQuota, gang.MaxFileBytes + 1: errTooLarge} {
		if _, err := s.Put(t.Context(), noon, "a", strings.NewReader(strings.Repeat("x", size))); !errors.Is(err, want) {
			t.Errorf("%d bytes: got %v, want %v", size, err, want)
		}
	}
}

func TestPut_StoresFileOnce(t *testing.T) {
	s := newStore(t)
	first := put(t, s, noon, "a", "project")
	put(t, s, noon.Add(5*day), "a", "project")
	files, err := s.Available(t.Context(), noon.Add(5*day), "a")
	if got := files[first.SHA256]; err != nil || got.Key != first.Key || got.Bytes != first.Bytes {
		t.Errorf("got %+v, %v; want %+v", got, err, first)
	}
}

func TestCollect_KeepsAFileThatIsStillAvailable(t *testing.T) {
	s := newStore(t)
	a := put(t, s, noon, "a", "project")
	for days, want := range []bool{false, false, false, true} {
		deleted, err := s.Collect(t.Context(), noon.Add(time.Duration(days)*day), a.Key)
		if err != nil || deleted != want {
			t.Errorf("after %d days, Collect = %t, %v, want a deletion only after 3 days", days, deleted, err)
		}
	}
	var released []string
	err := s.ExpireHolds(t.Context(), noon.Add(3*day), make(map[string]bool), func(key string) error {
		released = append(released, key)
		return nil
	})
	left, listErr := s.Blobs.Keys(t.Context(), root)
	if err := errors.Join(err, listErr); err != nil || len(left) > 0 || !slices.Equal(released, []string{a.Key}) {
		t.Errorf("ExpireHolds released %v and left %v (error: %v), want the one file released and no markers", released, left, err)
	}
}

func TestPut_SurvivesConcurrentCollect(t *testing.T) {
	s := newStore(t)
	for round := range 5 {
		now := noon.Add(time.Duration(round) * 10 * day)
		old := put(t, s, now.Add(-5*day), "a", "project")
		collected := make(chan error)
		go func() {
			_, err := s.Collect(t.Context(), now, old.Key)
			collected <- err
		}()
		again := put(t, s, now, "a", "project")
		err := <-collected
		if exists, statErr := s.Exists(t.Context(), again.Key); err != nil || !exists {
			t.Fatalf("the uploaded file was deleted (Collect error: %v, Exists error: %v)", err, statErr)
		}
	}
}
