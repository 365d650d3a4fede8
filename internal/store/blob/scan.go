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
)

// skipPageSize is the page size for listing a bucket after a skip, when most of a full page would be skipped too.
const skipPageSize = 100

// Scanner selects the objects that Scan lists. Names are relative to the folder.
type Scanner interface {
	// Seek returns name to select it, or a greater string to skip all names that sort before that string.
	Seek(name string) string
	// Visit receives each selected object.
	Visit(name string, o Object)
}

// Scan lists selected objects of a folder that has no subfolders, in key order. Skipped objects cost no requests. The
// first call to the scanner is Seek("").
//
// If Scan lists an object and also the next one in key order, it has read the first object's size after the next one
// was created.
func (s *Store) Scan(ctx context.Context, folder string, scanner Scanner) error {
	if !isFolder(folder) || checkKey(strings.TrimSuffix(folder, "/")) != nil {
		return fmt.Errorf("list %q: the prefix must be a valid key followed by '/'", folder)
	}
	var err error
	if d, isDirectory := s.backend.(directory); isDirectory {
		err = s.scanDirectory(ctx, d, folder, scanner)
	} else {
		err = s.scanBucket(ctx, folder, scanner)
	}
	if err != nil {
		return s.wrapError("list", folder, err)
	}
	return nil
}

func (s *Store) scanDirectory(ctx context.Context, d directory, folder string, scanner Scanner) error {
	names, err := query(ctx, s, s.retry.timeout, func(context.Context) ([]string, error) { return d.children(folder) })
	if err != nil {
		return err
	}
	slices.Sort(names)
	next := scanner.Seek("")
	for _, name := range names {
		if name < next || isFolder(name) {
			continue
		}
		next = scanner.Seek(name)
		if next != name {
			continue
		}
		info, err := query(ctx, s, s.retry.timeout, func(context.Context) (fs.FileInfo, error) {
			return os.Stat(filepath.Join(d.root, filepath.FromSlash(folder+name)))
		})
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		scanner.Visit(name, Object{Key: folder + name, Bytes: info.Size(), Modified: info.ModTime()})
	}
	return nil
}

func (s *Store) scanBucket(ctx context.Context, folder string, scanner Scanner) error {
	r := Range{Folder: folder, Limit: bucketPageSize}
	next := scanner.Seek("")
	for {
		if start := justBefore(next); start > r.From {
			r.From = start
			r.Limit = skipPageSize
		}
		objects, err := s.listObjectsAscending(ctx, r, "")
		if err != nil {
			return err
		}
		more := len(objects) == r.Limit
		if more {
			objects = objects[:len(objects)-1] // leave the last object to the next page, which lists it together with its successor
		}
		for _, o := range objects {
			name := strings.TrimPrefix(o.Key, folder)
			r.From = name
			if name < next {
				continue
			}
			next = scanner.Seek(name)
			if next == name {
				scanner.Visit(name, o)
			}
		}
		if !more {
			return nil
		}
		r.Limit = bucketPageSize
	}
}

// justBefore returns an exclusive start for a listing that includes name. '~' sorts after every character of a key.
func justBefore(name string) string {
	if name == "" {
		return ""
	}
	last := len(name) - 1
	return name[:last] + string(rune(name[last]-1)) + "~"
}
