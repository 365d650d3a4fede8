package blob

import (
	"context"

	gocloud "gocloud.dev/blob"
)

// Walk visits every object below a prefix, in key order, until visit fails.
func (s *Store) Walk(ctx context.Context, prefix string, visit func(Object) error) error {
	pageSize := 1000
	if _, local := s.creator.(directory); local {
		pageSize = maxListed // fileblob reads the whole directory for every page
	}
	for token := gocloud.FirstPageToken; len(token) > 0; {
		var page []*gocloud.ListObject
		var next []byte
		err := s.retry.do(ctx, s.retry.patience, func(ctx context.Context) (err error) {
			page, next, err = s.bucket.ListPage(ctx, token, pageSize, &gocloud.ListOptions{Prefix: prefix})
			return err
		})
		if err != nil {
			return s.failed("list", prefix, err)
		}
		for _, o := range page {
			if err := visit(Object{Key: o.Key, Bytes: o.Size, Modified: o.ModTime}); err != nil {
				return err
			}
		}
		token = next
	}
	return nil
}
