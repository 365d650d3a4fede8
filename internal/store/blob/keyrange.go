package blob

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	gocloud "gocloud.dev/blob"
)

const bucketPageSize = 1000

// maxReversed is the maximum number of keys that are listed at once and then reversed, which is necessary because
// object stores list only in ascending order. A larger folder is split into its subfolders. Tests lower it.
var maxReversed = 8 * bucketPageSize

// Range selects consecutive keys of a folder and its subfolders.
type Range struct {
	// Folder ends with a '/'.
	Folder string
	// From is the exclusive start, relative to Folder. It need not exist. If empty, the range
	// starts at the first key, or in reverse at the last.
	From    string
	Reverse bool
	Limit   int
}

// skips reports whether a key, or a whole subfolder, comes before the start of the range.
func (r Range) skips(key string) bool {
	switch {
	case r.From == "":
		return false
	case r.Reverse:
		return key >= r.From
	}
	return key <= r.From && !(isFolder(key) && strings.HasPrefix(r.From, key))
}

func isFolder(key string) bool { return strings.HasSuffix(key, "/") }

// Range returns keys relative to r.Folder. Unlike First, its cost does not depend on the
// subfolders outside the range.
func (s *Store) Range(ctx context.Context, r Range) (keys []string, err error) {
	if folder, ok := strings.CutSuffix(r.Folder, "/"); !ok || checkKey(folder) != nil {
		return nil, fmt.Errorf("list %q: the prefix must be a valid key followed by '/'", r.Folder)
	}
	switch d, isDirectory := s.backend.(directory); {
	case isDirectory:
		keys, err = query(ctx, s, 0, func(ctx context.Context) ([]string, error) { return d.keys(ctx, r) })
	case r.Reverse:
		keys, err = r.walk(ctx, "", nil, func(sub string) ([]string, error) { return s.listForReverse(ctx, r.Folder+sub) })
	default:
		keys, err = s.listAscending(ctx, r, "")
	}
	if err != nil {
		return nil, s.wrapError("list", r.Folder, err)
	}
	return keys, nil
}

// Subfolders is like Folders, but is cheap for large trees. It does not read a directory's subfolders, so it may
// return empty ones.
func (s *Store) Subfolders(ctx context.Context, prefix string) ([]string, error) {
	d, isDirectory := s.backend.(directory)
	if !isDirectory || !isFolder(prefix) || checkKey(strings.TrimSuffix(prefix, "/")) != nil {
		return s.Folders(ctx, prefix)
	}
	names, err := query(ctx, s, 0, func(context.Context) ([]string, error) { return d.children(prefix) })
	if err != nil {
		return nil, s.wrapError("list", prefix, err)
	}
	for i := range names {
		names[i] = prefix + names[i]
	}
	return names, nil
}

// walk appends the keys of the subfolder sub that are in the range. The list function returns a folder's keys and
// subfolders, relative to that folder.
func (r Range) walk(ctx context.Context, sub string, keys []string, list func(sub string) ([]string, error)) ([]string, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	names, err := list(sub)
	slices.Sort(names)
	if r.Reverse {
		slices.Reverse(names)
	}
	for i := 0; err == nil && i < len(names) && len(keys) < r.Limit; i++ {
		switch key := sub + names[i]; {
		case r.skips(key):
		case isFolder(key):
			keys, err = r.walk(ctx, key, keys, list)
		default:
			keys = append(keys, key)
		}
	}
	return keys, err
}

func (d directory) keys(ctx context.Context, r Range) ([]string, error) {
	return r.walk(ctx, "", nil, func(sub string) ([]string, error) { return d.children(r.Folder + sub) })
}

// children returns the entries of one directory, with a '/' after each subfolder. It does not use fileblob, which
// would stat every file below the directory.
func (d directory) children(folder string) ([]string, error) {
	entries, err := os.ReadDir(filepath.Join(d.root, filepath.FromSlash(folder)))
	if errors.Is(err, fs.ErrNotExist) {
		_, err = os.Stat(d.root)
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
		if e.IsDir() {
			names[i] += "/"
		}
	}
	return names, err
}

// listForReverse returns all keys of a small folder, or only the direct children of a large one.
func (s *Store) listForReverse(ctx context.Context, folder string) ([]string, error) {
	keys, err := s.listAscending(ctx, Range{Folder: folder, Limit: maxReversed + 1}, "")
	if err != nil || len(keys) <= maxReversed {
		return keys, err
	}
	const maxChildren = 10 * maxListed
	keys, err = s.listAscending(ctx, Range{Folder: folder, Limit: maxChildren + 1}, "/")
	if len(keys) > maxChildren {
		return nil, fmt.Errorf("more than %d objects in %s", maxChildren, folder)
	}
	return keys, err
}

// listAscending lists a range of a bucket in ascending order. If delimiter is not empty, keys are truncated after it.
func (s *Store) listAscending(ctx context.Context, r Range, delimiter string) (keys []string, _ error) {
	objects, err := s.listObjectsAscending(ctx, r, delimiter)
	for _, o := range objects {
		keys = append(keys, strings.TrimPrefix(o.Key, r.Folder))
	}
	return keys, err
}

func (s *Store) listObjectsAscending(ctx context.Context, r Range, delimiter string) (objects []Object, _ error) {
	options := &gocloud.ListOptions{Prefix: r.Folder, Delimiter: delimiter, BeforeList: func(as func(any) bool) error {
		var in *s3.ListObjectsV2Input
		if as(&in) && r.From != "" && in.ContinuationToken == nil {
			in.StartAfter = new(*in.Prefix + r.From) // in.Prefix includes the prefix in the store's URL
		}
		return nil
	}}
	for from, more := "", true; more && len(objects) < r.Limit; {
		p, err := query(ctx, s, s.retry.timeout, func(ctx context.Context) (page, error) {
			return s.listPage(ctx, options, from, min(bucketPageSize, r.Limit))
		})
		if err != nil {
			return nil, err
		}
		for _, o := range p.objects {
			if !r.skips(strings.TrimPrefix(o.Key, r.Folder)) {
				objects = append(objects, o)
			}
		}
		from = p.next
		more = p.next != ""
	}
	return objects[:min(len(objects), r.Limit)], nil
}
