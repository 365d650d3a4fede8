package project

import (
	"context"
	"path/filepath"
	"slices"
	"sync"
)

// Index reports which files git tracks, in any repository. It runs git once for each directory that is queried.
type Index struct {
	ctx   context.Context
	mu    sync.Mutex
	names map[string][]string // sorted, and keyed by directory
}

// NewIndex returns an Index whose commands end with ctx.
func NewIndex(ctx context.Context) *Index {
	return &Index{ctx: ctx, names: make(map[string][]string)}
}

// Tracks reports whether git tracks a file. It returns false if git fails, as it does outside a repository.
func (i *Index) Tracks(path string) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	dir := filepath.Dir(path)
	if _, known := i.names[dir]; !known {
		i.names[dir], _ = repository{dir: dir}.runForNames(i.ctx, "", "ls-files", "-z", "--cached")
		slices.Sort(i.names[dir])
	}
	_, found := slices.BinarySearch(i.names[dir], filepath.Base(path))
	return found
}
