package blob

import (
	"context"
	"os"
	"path/filepath"
	"strings"
)

// Revalidate refreshes the NFS client's cache for key. Call it before polling again for an object that another host
// writes. An NFS client caches a missing name for up to a minute, unless it opens the parent directory and finds that
// it has changed.
func (s *Store) Revalidate(ctx context.Context, key string) error {
	d, isDirectory := s.backend.(directory)
	if !isDirectory {
		return nil
	}
	return s.attemptOnly(ctx, 0, func(context.Context) error {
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
