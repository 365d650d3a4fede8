package checkpoint

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// putTree stores a checkpoint of one rank, with a file for each content.
func putTree(t *testing.T, store *blob.Store, attempt, step int, kept []File, contents ...string) (Manifest, []File) {
	t.Helper()
	m := Manifest{Gang: "sea-1", Saved: gang.Saved{Attempt: attempt, Step: step}}
	pool, err := OpenPool(t.Context(), store, m.Point())
	if err != nil {
		t.Fatal(err)
	}
	tree := Tree{Files: slices.Clone(kept)}
	for _, text := range contents {
		content, err := pool.Put(t.Context(), strings.NewReader(text))
		if err != nil {
			t.Fatal(err)
		}
		tree.Files = append(tree.Files, File{Path: "step 8/" + text, Content: content})
	}
	shard, err := PutTree(t.Context(), store, m.Point(), 0, tree)
	if err != nil {
		t.Fatal(err)
	}
	m.Shards = []Shard{shard}
	return m, tree.Files
}

func pooledObjects(t *testing.T, store *blob.Store) []string {
	t.Helper()
	keys, err := store.Keys(t.Context(), poolPrefix("sea-1"))
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

func TestPrune_DeletesOnlyUnreferencedContent(t *testing.T) {
	store, _ := openStore(t)
	first, files := putTree(t, store, 1, 1, nil, "best", "rotated")
	second, files := putTree(t, store, 1, 2, files[:1], "previous")
	third, _ := putTree(t, store, 2, 3, files[:1], "läst")
	putTree(t, store, 3, 4, nil, "of a later attempt")
	err := errors.Join(Commit(t.Context(), store, first), Commit(t.Context(), store, second), Commit(t.Context(), store, third),
		Prune(t.Context(), store, third.Point(), second.Point()))
	if keys := pooledObjects(t, store); err != nil || len(keys) != 4 {
		t.Fatalf("objects after pruning = %v (error: %v), want 4", keys, err)
	}
	for m, want := range map[*Manifest]string{&second: "previous", &third: "läst"} {
		into := newTempRoot(t)
		_, _, err := Fetch(t.Context(), store, m.Point().Key(), into)
		best, _ := into.ReadFile("0/step 8/best")
		if got, _ := into.ReadFile("0/step 8/" + want); err != nil || string(got) != want || string(best) != "best" {
			t.Errorf("step %d: got the wrong contents %q and %q (error: %v)", m.Step, best, got, err)
		}
	}
	if err := Drop(t.Context(), store, "sea-1"); err != nil || len(pooledObjects(t, store)) > 0 {
		t.Errorf("objects after Drop = %v (error: %v), want none", pooledObjects(t, store), err)
	}
}

func TestCommit_RefusesMissingContent(t *testing.T) {
	store, _ := openStore(t)
	m, _ := putTree(t, store, 1, 1, nil, "model")
	if err := store.Remove(t.Context(), pooledObjects(t, store)...); err != nil {
		t.Fatal(err)
	}
	err := Commit(t.Context(), store, m)
	if saved, _ := Committed(t.Context(), store, m.Gang, 1); err == nil || len(saved) > 0 {
		t.Errorf("the checkpoints are %v and Commit returned %v, want none and an error", saved, err)
	}
}

func TestCommit_RefusesAnUnrestorableCheckpoint(t *testing.T) {
	store, _ := openStore(t)
	m := Manifest{Gang: "sea-1", Saved: gang.Saved{Attempt: 1, Step: 1}}
	for rank := range 2 {
		tree := Tree{Merged: true}
		for i := range MaxEntries/2 + 1 {
			tree.Files = append(tree.Files, File{Path: fmt.Sprint(rank, "-", i)})
		}
		shard, err := PutTree(t.Context(), store, m.Point(), rank, tree)
		if err != nil {
			t.Fatal(err)
		}
		m.Shards = append(m.Shards, shard)
	}
	if err := Commit(t.Context(), store, m); err == nil || !strings.Contains(err.Error(), "delete old checkpoints") {
		t.Errorf("Commit returned %v, want an error about too many files", err)
	}
}

func TestFetch_InvalidFileListIsUnusable(t *testing.T) {
	store, _ := openStore(t)
	sum := strings.Repeat("0", 64)
	for step, index := range []string{
		`{`,
		`[{"path":"../x","sha256":"` + sum + `"}]`,
		`[{"path":"x","sha256":"../other"}]`,
		`[{"path":"missing","sha256":"` + sum + `"}]`,
		`[{"path":"x","sha256":"` + sum + `"},{"path":"x/y","sha256":"` + sum + `"}]`,
	} {
		m := Manifest{Gang: "sea-1", Saved: gang.Saved{Attempt: 1, Step: step}}
		a, err := store.PutContent(t.Context(), m.Point().folder(), strings.NewReader(index), indexExtension, "")
		m.Shards = []Shard{{Key: a.Key, SHA256: a.SHA256, Bytes: a.Bytes}}
		if err := errors.Join(err, Commit(t.Context(), store, m)); err != nil {
			t.Fatal(err)
		}
		if _, _, err := Fetch(t.Context(), store, m.Point().Key(), newTempRoot(t)); !errors.Is(err, ErrUnusable) {
			t.Errorf("Fetch with the file list %s returned %v, want ErrUnusable", index, err)
		}
	}
}

// A stored file list is either rejected as unusable, or contains only paths inside the checkpoint.
func FuzzFileList(f *testing.F) {
	for _, list := range []string{`[{"path":"a/b","sha256":"00","bytes":1}]`, `[{"path":"../a"}]`, `[null]`, `{`, `{"files":[{"path":"/a"}]}`} {
		f.Add(list)
	}
	f.Fuzz(func(t *testing.T, list string) {
		store, _ := openStore(t)
		a, err := store.PutContent(t.Context(), "lists/", strings.NewReader(list), indexExtension, "")
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"", treeName} {
			trees, err := Manifest{Shards: []Shard{{Key: a.Key, SHA256: a.SHA256, Bytes: a.Bytes, Name: name}}}.Trees(t.Context(), store)
			if err != nil && !errors.Is(err, ErrUnusable) || slices.ContainsFunc(Files(trees), func(f File) bool { return !filepath.IsLocal(f.Path) }) {
				t.Errorf("Trees = %v, %v, want only local paths, or ErrUnusable", trees, err)
			}
		}
	})
}
