package checkpoint

import (
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestDirectoryRoundTrip(t *testing.T) {
	store, _ := open(t)
	source, into := folder(t), folder(t)
	want := map[string]string{"step 8/.metadata": "index", "step 8/__0_0.distcp": "weights", "läst.pt": "weights", "done": ""}
	for name, content := range want {
		if err := errors.Join(source.MkdirAll("step 8", 0o755), source.WriteFile(name, []byte(content), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	m := Manifest{Gang: "sea-1", Saved: gang.Saved{Attempt: 1, Step: 8}}
	for rank, paths := range [][]string{nil, slices.Collect(maps.Keys(want))} {
		shard, err := PutFiles(t.Context(), store, m.Point(), rank, source, paths)
		if err != nil {
			t.Fatal(err)
		}
		m.Shards = append(m.Shards, shard)
	}
	if err := Commit(t.Context(), store, m); err != nil {
		t.Fatal(err)
	}
	if _, names, err := Fetch(t.Context(), store, m.Point().Key(), into); err != nil || len(names) != len(want) {
		t.Fatalf("fetched %q: %v", names, err)
	}
	for name, content := range want {
		if got, err := into.ReadFile("1/" + name); err != nil || string(got) != content {
			t.Errorf("%s = %q, %v; want %q", name, got, err, content)
		}
	}
}

func TestPutFilesRejectsNonFiles(t *testing.T) {
	store, _ := open(t)
	source, outside := folder(t), folder(t)
	if err := errors.Join(outside.WriteFile("f", nil, 0o600), source.Symlink(outside.Name()+"/f", "link"), source.Mkdir("dir", 0o755)); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"link", "dir", "missing", "../f", "\xff"} {
		if _, err := PutFiles(t.Context(), store, Point{"sea-1", 1, 1}, 0, source, []string{name}); err == nil {
			t.Errorf("%q was saved", name)
		}
	}
}

func TestInvalidFileListIsUnusable(t *testing.T) {
	store, _ := open(t)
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
		if _, _, err := Fetch(t.Context(), store, m.Point().Key(), folder(t)); !errors.Is(err, ErrUnusable) {
			t.Errorf("%s: %v", index, err)
		}
	}
}

// A stored file list is unusable, or has only paths inside the checkpoint.
func FuzzFileList(f *testing.F) {
	for _, list := range []string{`[{"path":"a/b","sha256":"00","bytes":1}]`, `[{"path":"../a"}]`, `[null]`, `{`} {
		f.Add(list)
	}
	f.Fuzz(func(t *testing.T, list string) {
		store, _ := open(t)
		a, err := store.PutContent(t.Context(), "lists/", strings.NewReader(list), indexExtension, "")
		if err != nil {
			t.Fatal(err)
		}
		files, err := Manifest{Shards: []Shard{{Key: a.Key, SHA256: a.SHA256, Bytes: a.Bytes}}}.Files(t.Context(), store)
		if err != nil && !errors.Is(err, ErrUnusable) || slices.ContainsFunc(files, func(f File) bool { return !filepath.IsLocal(f.Path) }) {
			t.Errorf("got %v, %v", files, err)
		}
	})
}
