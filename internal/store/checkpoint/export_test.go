package checkpoint

import (
	"context"
	"fmt"
	"os"
	"path"

	"github.com/gangd/gangd/internal/store/blob"
)

// Fetch downloads a whole checkpoint and returns the paths of its files, which begin with the rank.
func Fetch(ctx context.Context, store *blob.Store, key string, into *os.Root) (m Manifest, names []string, err error) {
	m, err = Load(ctx, store, key)
	if err != nil {
		return m, nil, err
	}
	trees, err := m.Trees(ctx, store)
	if err != nil {
		return m, nil, err
	}
	files := Files(trees)
	for i, f := range files {
		files[i].Path = path.Join(fmt.Sprint(f.Rank), f.Path)
		names = append(names, files[i].Path)
	}
	return m, names, m.Download(ctx, store, files, into)
}
