package blob

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"

	gocloud "gocloud.dev/blob"
)

// Walk visits every object below a prefix that ends with a '/', in key order, until visit fails.
func (s *Store) Walk(ctx context.Context, prefix string, visit func(Object) error) error {
	return s.walk(ctx, prefix, "", math.MaxInt, visit)
}

// Objects lists the first 100,000 objects below a prefix, in key order, with their sizes and
// modification times.
func (s *Store) Objects(ctx context.Context, prefix string) (objects []Object, err error) {
	err = s.walk(ctx, prefix, "", maxListed, func(o Object) error {
		objects = append(objects, o)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return objects, nil
}

// page is one page of a listing. next is the token of the following page, and is empty on the last page.
type page struct {
	objects []Object
	next    string
}

// walk visits at most limit objects. If delimiter is not empty, keys are truncated after it.
func (s *Store) walk(ctx context.Context, prefix, delimiter string, limit int, visit func(Object) error) error {
	if folder, ok := strings.CutSuffix(prefix, "/"); !ok || checkKey(folder) != nil {
		return fmt.Errorf("list %q in %s: the prefix must be a valid key followed by '/'", prefix, s.url)
	}
	for p, more := (page{}), true; more && limit > 0; more, limit = p.next != "", limit-len(p.objects) {
		from := p.next
		size := limit
		var err error
		p, err = query(ctx, s, s.retry.timeout, func(ctx context.Context) (page, error) {
			if d, isDirectory := s.backend.(directory); isDirectory && delimiter == "" {
				// Each page reads whole directories again, so pages are large.
				return d.listPage(ctx, Range{Folder: prefix, From: from, Limit: min(size, maxListed)})
			}
			return s.listPage(ctx, &gocloud.ListOptions{Prefix: prefix, Delimiter: delimiter}, from, min(size, bucketPageSize))
		})
		if err != nil {
			return s.wrapError("list", prefix, err)
		}
		for _, o := range p.objects {
			if err := visit(o); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *Store) listPage(ctx context.Context, options *gocloud.ListOptions, from string, size int) (page, error) {
	token := gocloud.FirstPageToken
	if from != "" {
		token = []byte(from)
	}
	found, next, err := s.bucket.ListPage(ctx, token, size, options)
	p := page{next: string(next)}
	for _, o := range found {
		p.objects = append(p.objects, Object{Key: o.Key, Bytes: o.Size, Modified: o.ModTime})
	}
	return p, err
}

// listPage returns one page of a range, and fails if a directory is unreadable. fileblob would skip that directory,
// and garbage collection would then delete the objects that only the skipped manifests refer to.
func (d directory) listPage(ctx context.Context, r Range) (p page, _ error) {
	keys, err := d.keys(ctx, r)
	if err != nil {
		return p, err
	}
	if len(keys) == r.Limit {
		p.next = keys[len(keys)-1]
	}
	for _, key := range keys {
		info, err := os.Stat(filepath.Join(d.root, filepath.FromSlash(r.Folder+key)))
		if err == nil {
			p.objects = append(p.objects, Object{Key: r.Folder + key, Bytes: info.Size(), Modified: info.ModTime()})
		} else if !errors.Is(err, fs.ErrNotExist) {
			return p, err
		}
	}
	return p, nil
}
