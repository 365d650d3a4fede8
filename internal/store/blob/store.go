package blob

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"path"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"time"

	gocloud "gocloud.dev/blob"
	"gocloud.dev/blob/fileblob"
	"gocloud.dev/blob/s3blob"
	"gocloud.dev/gcerrors"
	"golang.org/x/sync/semaphore"

	"github.com/gangd/gangd/internal/gang"
)

// validateResponses is a parameter of an s3:// URL.
const validateResponses = "response_checksum_validation"

var (
	// ErrNotFound is wrapped if there is no object at a key.
	ErrNotFound = errors.New("no such object")
	// ErrDamaged is wrapped if an object does not match its key or its record.
	ErrDamaged = errors.New("object is corrupt")
	// ErrUnavailable is wrapped if the store is known to be unresponsive or down. As with any
	// timeout, a change that fails with it may still take effect.
	ErrUnavailable = gang.ErrStoreUnavailable
	// errExists is returned by a creator if the key is taken.
	errExists = errors.New("object exists")
)

// creator writes a new object atomically and durably. It returns errExists if the key is taken.
type creator interface {
	create(ctx context.Context, key string, content io.Reader, contentType string) error
}

// Store is an open blob store, backed by a bucket or a directory. It is safe for concurrent use.
type Store struct {
	url    string
	bucket *gocloud.Bucket
	// backend is a directory for a file:// store, and otherwise a bucketCreator.
	backend creator
	retry   backoff
	// hashSlots has one slot for each core.
	hashSlots *semaphore.Weighted
	// disconnect is nil for a directory.
	disconnect func()
	// signer has its own credentials cache, so that a failed early refresh affects only Presign. It is nil for a directory.
	signer func() (*gocloud.Bucket, error)
}

// Open opens the store at a URL: file:///dir, or s3://bucket with the parameters of
// gocloud.dev/blob/s3blob (and any other scheme that the program links in). A URL from WithID is
// opened as by OpenBound. Any other directory is created if it is absent.
func Open(ctx context.Context, storeURL string) (*Store, error) {
	var id func() string
	if u, err := url.Parse(storeURL); err == nil && strings.HasPrefix(u.Fragment, idFragment) {
		id = func() string { return u.Fragment[len(idFragment):] }
	}
	s, err := OpenBound(ctx, storeURL, id)
	if err != nil {
		return nil, err
	}
	d, isDirectory := s.backend.(directory)
	switch {
	case isDirectory && id == nil:
		if err := s.attemptOnly(ctx, 0, d.prepare); err != nil {
			return nil, fmt.Errorf("open blob store %s: %w", s.url, err)
		}
	case isDirectory:
		ctx, cancel := context.WithTimeout(ctx, sweepWait)
		defer cancel()
		_ = s.attemptOnly(ctx, 0, d.prepare) // here prepare only removes stale files; later requests report any outage
	}
	return s, nil
}

// OpenBound opens a store without accessing it. If id is not nil, requests to a directory fail with ErrWrongStore
// unless the directory has the ID that id returns.
func OpenBound(ctx context.Context, storeURL string, id func() string) (*Store, error) {
	u, err := url.Parse(storeURL)
	if err != nil {
		return nil, fmt.Errorf("open blob store: %w", err)
	}
	u.Fragment = ""
	s := &Store{url: u.Redacted(), retry: defaultBackoff, hashSlots: semaphore.NewWeighted(int64(runtime.GOMAXPROCS(0)))}
	if u.Scheme == fileblob.Scheme {
		err = s.openDir(u, id)
	} else {
		err = s.openBucket(ctx, u)
	}
	if err != nil {
		return nil, fmt.Errorf("open blob store %s: %w", s.url, err)
	}
	return s, nil
}

func (s *Store) openDir(u *url.URL, id func() string) error {
	root := path.Clean(u.Path)
	if u.Host != "" || len(root) < 2 || u.RawQuery != "" {
		return errors.New("want an absolute directory and no parameters, as in file:///var/lib/gangd/blobs")
	}
	// Open the root and use a prefix, because fileblob opens only an existing directory, and the store may be mounted later.
	all, err := fileblob.OpenBucket("/", &fileblob.Options{Metadata: fileblob.MetadataDontWrite})
	if err != nil {
		return err
	}
	s.bucket = gocloud.PrefixedBucket(all, root[1:]+"/")
	s.backend = directory{root, id}
	return nil
}

func (s *Store) openBucket(ctx context.Context, u *url.URL) error {
	if q := u.Query(); u.Scheme == s3blob.Scheme && !q.Has(validateResponses) {
		// By default the client warns about every object that has no S3 checksum. Fetched content is verified against
		// its SHA-256 anyway.
		q.Set(validateResponses, "when_required")
		u.RawQuery = q.Encode()
	}
	bucket, err := gocloud.DefaultURLMux().OpenBucketURL(ctx, u)
	if err != nil {
		return fmt.Errorf("use file:///dir or s3://bucket?region=NAME: %w", err)
	}
	s.bucket = bucket
	s.backend = bucketCreator{bucket}
	s.disconnect = trackConnections(bucket)
	s.signer = sync.OnceValues(func() (*gocloud.Bucket, error) { return gocloud.OpenBucket(context.WithoutCancel(ctx), u.String()) })
	return nil
}

// Close releases the store's connections, including those of open readers.
func (s *Store) Close() error {
	if s.disconnect == nil {
		return nil // a directory has no connections, and closing its bucket would wait for abandoned calls
	}
	defer s.disconnect()
	return s.bucket.Close()
}

// Object holds the metadata of a stored object.
type Object struct {
	Key      string
	Bytes    int64
	Modified time.Time
}

// Stat describes the object at key; the error wraps ErrNotFound if there is
// none.
func (s *Store) Stat(ctx context.Context, key string) (Object, error) {
	if err := checkKey(key); err != nil {
		return Object{}, err
	}
	attrs, err := query(ctx, s, s.retry.timeout, func(ctx context.Context) (*gocloud.Attributes, error) {
		return s.bucket.Attributes(ctx, key)
	})
	if err != nil {
		return Object{}, s.wrapError("stat", key, err)
	}
	return Object{Key: key, Bytes: attrs.Size, Modified: attrs.ModTime}, nil
}

// Open returns a seekable reader of the object at key, without verifying its content. The reader resumes after a
// broken connection, and fails once ctx ends. The error wraps ErrNotFound if there is no such object.
func (s *Store) Open(ctx context.Context, key string) (io.ReadSeekCloser, error) {
	if err := checkKey(key); err != nil {
		return nil, err
	}
	r := &reader{store: s, ctx: ctx, key: key}
	if err := r.open(); err != nil {
		r.Close()
		return nil, s.wrapError("open", key, err)
	}
	return r, nil
}

// wrapError adds the action, key and store URL to an error, and wraps ErrNotFound if the object is missing. A missing
// bucket is not reported as ErrNotFound, because it does not show that the object was deleted.
func (s *Store) wrapError(action, key string, err error) error {
	if errors.Is(err, ErrWrongStore) || errors.Is(err, ErrUnavailable) {
		return err // omit the key, which is irrelevant, because users see a truncated message
	}
	if s3Code(err) == "NoSuchBucket" {
		return fmt.Errorf("%s %s: bucket %s does not exist: create it, or change the URL", action, key, s.url)
	}
	if gcerrors.Code(err) == gcerrors.NotFound {
		return fmt.Errorf("%s %s in %s: %w", action, key, s.url, ErrNotFound)
	}
	return fmt.Errorf("%s %s in %s: %w", action, key, s.url, err)
}

const maxKeyLen = 512

// keyRule matches keys that need no escaping in any store or shell. No segment may begin with a dot, which rules out
// "..", and reserves such names for a directory's internal files.
var keyRule = regexp.MustCompile(`^[A-Za-z0-9_-][A-Za-z0-9._-]*(/[A-Za-z0-9_-][A-Za-z0-9._-]*)*$`)

func checkKey(key string) error {
	if len(key) > maxKeyLen || !keyRule.MatchString(key) {
		return fmt.Errorf("blob key %q: use at most %d of A-Z a-z 0-9 . _ - in segments joined by '/', none of which begins with a '.'", key, maxKeyLen)
	}
	return nil
}
