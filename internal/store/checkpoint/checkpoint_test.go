package checkpoint

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

func openStore(t *testing.T) (*blob.Store, string) {
	t.Helper()
	dir := t.TempDir()
	s, err := blob.Open(t.Context(), "file://"+dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s, dir
}

func newTempRoot(t *testing.T) *os.Root {
	t.Helper()
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { root.Close() })
	return root
}

// save stores a checkpoint of three ranks, and writes its manifest if commit is true.
func save(t *testing.T, s *blob.Store, p Point, commit bool) Manifest {
	t.Helper()
	m := Manifest{Gang: p.Gang, Saved: gang.Saved{Attempt: p.Attempt, Step: p.Step, Steps: 30}, Model: "m"}
	for rank := range 3 {
		shard, err := Put(t.Context(), s, p, rank, bytes.NewReader(fmt.Appendf(nil, "state of rank %d after step %d", rank, p.Step)))
		if err != nil {
			t.Fatal(err)
		}
		m.Shards = append(m.Shards, shard)
	}
	if commit {
		if err := Commit(t.Context(), s, m); err != nil {
			t.Fatal(err)
		}
	}
	return m
}

func TestCheckpoint_RoundTrip(t *testing.T) {
	s, _ := openStore(t)
	want := save(t, s, Point{"sea-1", 2, 17}, true)
	into := newTempRoot(t)
	m, names, err := Fetch(t.Context(), s, want.Point().Key(), into)
	if err != nil || m.Step != 17 || m.Model != "m" || !slices.Equal(m.Shards, want.Shards) {
		t.Fatalf("Fetch = %+v, %v, want the saved manifest", m, err)
	}
	for rank, name := range names {
		if b, err := into.ReadFile(name); err != nil || string(b) != fmt.Sprintf("state of rank %d after step 17", rank) {
			t.Errorf("rank %d's shard = %q, %v, want its saved state", rank, b, err)
		}
	}
	if _, _, err := Fetch(t.Context(), s, (Point{"sea-1", 2, 18}).Key(), newTempRoot(t)); !errors.Is(err, ErrUnusable) {
		t.Errorf("Fetch of an uncommitted checkpoint returned %v, want ErrUnusable", err)
	}
}

// A shard is rejected if it is truncated or has flipped bits, at any offset.
func TestFetch_RefusesDamagedShard(t *testing.T) {
	s, dir := openStore(t)
	m := save(t, s, Point{"sea-1", 1, 3}, true)
	path := filepath.Join(dir, filepath.FromSlash(m.Shards[1].Key))
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for at := range whole {
		flipped := slices.Clone(whole)
		flipped[at] ^= 1
		for _, content := range [][]byte{whole[:at], flipped} {
			if err := os.WriteFile(path, content, 0o600); err != nil {
				t.Fatal(err)
			}
			if _, _, err := Fetch(t.Context(), s, m.Point().Key(), newTempRoot(t)); !errors.Is(err, ErrUnusable) {
				t.Fatalf("Fetch of a shard damaged at byte %d returned %v, want ErrUnusable", at, err)
			}
		}
	}
}

func TestPrune_KeepsTheNewestAndListedCheckpoints(t *testing.T) {
	s, dir := openStore(t)
	for _, p := range []Point{{"sea-1", 1, 4}, {"sea-1", 2, 5}, {"sea-1", 2, 7}, {"sea-11", 1, 1}} {
		save(t, s, p, true)
	}
	save(t, s, Point{"sea-1", 2, 6}, false) // never committed, as if its keeper had died
	save(t, s, Point{"sea-1", 2, 8}, false) // not committed yet
	if err := Prune(t.Context(), s, Point{"sea-1", 2, 7}, Point{"sea-1", 2, 5}); err != nil {
		t.Fatal(err)
	}
	if found, err := Committed(t.Context(), s, "sea-1", 2); err != nil || !slices.Equal(found, []gang.Saved{{Attempt: 2, Step: 7, Steps: 30}, {Attempt: 2, Step: 5, Steps: 30}}) {
		t.Errorf("Committed = %v, %v, want steps 7 and 5", found, err)
	}
	keys, err := s.Keys(t.Context(), gangPrefix("sea-1"))
	if err != nil || len(keys) != 4+4+3 {
		t.Errorf("%d objects are left, want 11: %v, %v", len(keys), keys, err)
	}
	if err := Drop(t.Context(), s, "sea-1"); err != nil {
		t.Fatal(err)
	}
	if keys, err := s.Keys(t.Context(), root); err != nil || len(keys) != 4 {
		t.Errorf("keys after Drop = %v, %v, want only the other gang's 4 objects", keys, err)
	}
	if _, err := os.Stat(filepath.Join(dir, "checkpoints", "sea-1")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat of the dropped gang's folder returned %v, want ErrNotExist", err)
	}
}
