package blob

import (
	"context"
	"os"
	"path/filepath"
	"strings"
)

// Revalidate precedes a repeated look for an object that another host writes. An NFS client remembers for up
// to a minute that a name is missing, unless it opens the parent directory and finds that changed.
func (s *Store) Revalidate(ctx context.Context, key string) error {
	d, isDirectory := s.creator.(directory)
	if !isDirectory {
		return nil
	}
	return s.once(ctx, 0, func(context.Context) error {
		path := d.root
		for name := range strings.SplitSeq(key, "/") {
			parent, err := os.Open(path)
			if err != nil {
				break // the read that follows reports it
			}
			parent.Close()
			path = filepath.Join(path, name)
		}
		return nil
	})
}
