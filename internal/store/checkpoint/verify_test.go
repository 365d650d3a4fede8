package checkpoint

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestVerify_FindsDamageInEveryObject(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	s, dir := openStore(t)
	ctx := t.Context()
	p := Point{"sea-1", 1, 3}
	pool, err := OpenPool(ctx, s, p)
	check(err)
	content, err := pool.Put(ctx, strings.NewReader("weights"))
	check(err)
	tree, err := PutTree(ctx, s, p, 0, Tree{Files: []File{{Path: "d", Mode: fs.ModeDir}, {Path: "d/model", Content: content}}})
	check(err)
	single, err := Put(ctx, s, p, 1, strings.NewReader("state"))
	check(err)
	check(Commit(ctx, s, Manifest{Gang: p.Gang, Saved: gang.Saved{Attempt: 1, Step: 3}, Shards: []Shard{tree, single}}))

	for _, key := range []string{p.Key(), tree.Key, single.Key, content.key(p)} {
		path := filepath.Join(dir, key)
		whole, err := os.ReadFile(path)
		check(err)
		for name, damage := range map[string]func() error{
			"missing":   func() error { return os.Remove(path) },
			"truncated": func() error { return os.Truncate(path, 1) },
			"changed":   func() error { return os.WriteFile(path, append([]byte("?"), whole[1:]...), 0o600) },
		} {
			check(Verify(ctx, s, p))
			check(damage())
			if err := Verify(ctx, s, p); !errors.Is(err, ErrUnusable) {
				t.Errorf("with %s %s, Verify returned %v, want ErrUnusable", key, name, err)
			}
			check(os.WriteFile(path, whole, 0o600))
		}
	}
}
