package blob

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"gocloud.dev/blob/fileblob"
)

// IDKey holds the random ID of a file:// store, as a JSON string. The ID is needed because the same path can lead to
// a different directory on each host, or to an empty one where a mount is missing.
const IDKey = "store-id"

// OpenedMarker is a folder whose presence shows that gangd has used a directory as a store. Every earlier release
// created it in any directory that it opened.
const OpenedMarker = partialDir

const idFragment = IDKey + "="

var (
	// ErrWrongStore is wrapped if a directory does not have the expected ID. It indicates an outage, and does not
	// mean that an object is missing.
	ErrWrongStore = errors.New("the blob store is not mounted, or not shared with this host")
	// ErrNoStore is wrapped if a directory has neither an ID nor the expected content.
	ErrNoStore = errors.New("the directory lacks the data of the existing gangs")
)

// HasID reports whether the store at a URL has an ID. A bucket is identified by its URL instead.
func HasID(storeURL string) bool {
	u, err := url.Parse(storeURL)
	return err == nil && u.Scheme == fileblob.Scheme
}

// WithID adds a store ID to a URL as its fragment, so that Open binds to the store with that ID. An empty ID leaves
// the URL unchanged.
func WithID(storeURL, id string) string {
	if id == "" {
		return storeURL
	}
	base, _, _ := strings.Cut(storeURL, "#")
	return base + "#" + idFragment + url.PathEscape(id)
}

// ParseID decodes the content of IDKey.
func ParseID(content []byte) (id string, err error) {
	if json.Unmarshal(content, &id) != nil || id == "" {
		return "", fmt.Errorf("%s must hold a non-empty string in double quotes", IDKey)
	}
	return id, nil
}

// Identify returns the ID of a file:// store, and creates the ID or the store if necessary. A new store is
// inaccessible to other users. Concurrent callers get the same ID. If expected names files or folders, a directory
// without an ID must contain one of them, or the error wraps ErrNoStore.
func Identify(ctx context.Context, storeURL string, expected ...string) (string, error) {
	s, err := OpenBound(ctx, storeURL, nil)
	if err != nil {
		return "", err
	}
	defer s.Close()
	d, isDirectory := s.backend.(directory)
	if !isDirectory {
		return "", nil
	}
	readID := func(context.Context) (string, error) { return d.readID() }
	if id, err := attempt(ctx, s, 0, readID); !errors.Is(err, fs.ErrNotExist) {
		return id, err
	}
	err = s.attemptOnly(ctx, 0, func(context.Context) error {
		if len(expected) > 0 && !slices.ContainsFunc(expected, d.has) {
			return fmt.Errorf("%s: %w", s.url, ErrNoStore)
		}
		if err := createRoot(d.root); err != nil {
			return err
		}
		_ = restrictRoot(d.root) // fails without ownership or file system support; gangd doctor then reports the public store
		return nil
	})
	if err != nil {
		return "", err
	}
	if err := s.Publish(ctx, IDKey, rand.Text()); err != nil && !errors.Is(err, ErrAlreadyPublished) {
		return "", err
	}
	return attempt(ctx, s, 0, readID)
}

func (d directory) has(name string) bool {
	_, err := os.Stat(filepath.Join(d.root, name))
	return err == nil
}

// checkID returns an error that wraps ErrWrongStore unless the directory has the expected ID.
func (d directory) checkID() error {
	if d.expectedID == nil {
		return nil
	}
	id, err := d.readID()
	if expected := d.expectedID(); err == nil && id != expected {
		err = fmt.Errorf("%s is %q, expected %q", filepath.Join(d.root, IDKey), id, expected)
	}
	if err != nil {
		return fmt.Errorf("%w: %v", ErrWrongStore, err) // err is not wrapped, or it would look like a missing object
	}
	return nil
}

func (d directory) readID() (string, error) {
	content, err := os.ReadFile(filepath.Join(d.root, IDKey))
	if err != nil {
		return "", err
	}
	return ParseID(content)
}
