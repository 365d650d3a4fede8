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

func TestOnlyTheOwnerCanNameAnUpload(t *testing.T) {
	s := newStore(t)
	a := put(t, s, noon, "team/a", "")
	for _, c := range []struct {
		owner string
		after time.Duration
		want  string
	}{{"team/a", 0, a.Key}, {"team/a", day, a.Key}, {"team/a", 2 * day, ""}, {"team", 0, ""}, {"", 0, ""}} {
		files, err := s.Available(t.Context(), noon.Add(c.after), c.owner)
		if err != nil || files[a.SHA256].Key != c.want {
			t.Errorf("%+v: got %v, %v", c, files, err)
		}
	}
}

func TestLimits(t *testing.T) {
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

func TestExpireKeepsRecentFilesAndThoseInUse(t *testing.T) {
	s := newStore(t)
	put(t, s, noon, "a", "old")
	used, recent := put(t, s, noon, "a", "used"), put(t, s, noon.Add(day), "a", "recent")
	if err := s.Expire(t.Context(), noon.Add(3*day), map[string]bool{used.Key: true}); err != nil {
		t.Fatal(err)
	}
	if left, err := s.Blobs.Keys(t.Context(), root); err != nil || !slices.Equal(left, []string{used.Key, recent.Key}) {
		t.Errorf("left %v, %v", left, err)
	}
}
