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
	// ErrNotFound is wrapped where nothing lies at a key.
	ErrNotFound = errors.New("no such object")
	// ErrDamaged is wrapped where an object is not what its name or its record
	// says.
	ErrDamaged = errors.New("object is corrupt")
	// ErrUnavailable is wrapped if the store is known to be unresponsive or down. As with any
	// timeout, a change that fails with it may still take effect.
	ErrUnavailable = gang.ErrStoreUnavailable
	// errExists is what a creator answers where an object lies at the key.
	errExists = errors.New("object exists")
)

// creator writes an object to a key at which nothing lies, whole and durable
// or not at all, and answers with errExists if something does.
type creator interface {
	create(ctx context.Context, key string, content io.Reader, contentType string) error
}

// Store is safe for use by many goroutines.
type Store struct {
	url     string
	bucket  *gocloud.Bucket
	creator creator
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
	d, local := s.creator.(directory)
	switch {
	case local && id == nil:
		if err := s.once(ctx, 0, d.prepare); err != nil {
			return nil, fmt.Errorf("open blob store %s: %w", s.url, err)
		}
	case local:
		ctx, cancel := context.WithTimeout(ctx, sweepWait)
		defer cancel()
		_ = s.once(ctx, 0, d.prepare) // only cleans up; requests report an outage
	}
	return s, nil
}

// OpenBound opens a store without accessing it. Requests to a directory fail with ErrWrongStore
// while it lacks the ID that id returns, unless id is nil.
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
	// fileblob opens only an existing directory, and the store may be mounted later.
	all, err := fileblob.OpenBucket("/", &fileblob.Options{Metadata: fileblob.MetadataDontWrite})
	if err != nil {
		return err
	}
	s.bucket = gocloud.PrefixedBucket(all, root[1:]+"/")
	s.creator = directory{root, id}
	return nil
}

func (s *Store) openBucket(ctx context.Context, u *url.URL) error {
	if q := u.Query(); u.Scheme == s3blob.Scheme && !q.Has(validateResponses) {
		// The client would complain of every object that carries no checksum of
		// its own; what is fetched is checked against its SHA-256.
		q.Set(validateResponses, "when_required")
		u.RawQuery = q.Encode()
	}
	bucket, err := gocloud.DefaultURLMux().OpenBucketURL(ctx, u)
	if err != nil {
		return fmt.Errorf("use file:///dir or s3://bucket?region=NAME: %w", err)
	}
	s.bucket = bucket
	s.creator = bucketCreator{bucket}
	s.disconnect = trackConnections(bucket)
	s.signer = sync.OnceValues(func() (*gocloud.Bucket, error) { return gocloud.OpenBucket(context.WithoutCancel(ctx), u.String()) })
	return nil
}

// Close releases the store's connections, including those of open readers.
func (s *Store) Close() error {
	if s.disconnect == nil {
		return nil // a directory holds nothing, and its bucket would wait for abandoned calls
	}
	defer s.disconnect()
	return s.bucket.Close()
}

// Object describes what lies at a key.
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
	attrs, err := query(ctx, s, s.retry.patience, func(ctx context.Context) (*gocloud.Attributes, error) {
		return s.bucket.Attributes(ctx, key)
	})
	if err != nil {
		return Object{}, s.failed("stat", key, err)
	}
	return Object{Key: key, Bytes: attrs.Size, Modified: attrs.ModTime}, nil
}

// Open reads the object at key, from any offset, without checking its
// content; ctx bounds the reading, which goes on where a connection breaks.
// The error wraps ErrNotFound if there is no such object.
func (s *Store) Open(ctx context.Context, key string) (io.ReadSeekCloser, error) {
	if err := checkKey(key); err != nil {
		return nil, err
	}
	r := &reader{store: s, ctx: ctx, key: key}
	if err := r.open(); err != nil {
		r.Close()
		return nil, s.failed("open", key, err)
	}
	return r, nil
}

// failed names the attempt in an error of the store, and wraps ErrNotFound
// where that is the reason. Where there is no bucket nothing is known of its objects.
func (s *Store) failed(action, key string, err error) error {
	if errors.Is(err, ErrWrongStore) || errors.Is(err, ErrUnavailable) {
		return err // the key is irrelevant, and users see a truncated message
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

// keyRule admits keys that every store and every shell leaves as they are. A
// segment does not begin with a dot, so that none is "..", and a directory has
// room for files of its own.
var keyRule = regexp.MustCompile(`^[A-Za-z0-9_-][A-Za-z0-9._-]*(/[A-Za-z0-9_-][A-Za-z0-9._-]*)*$`)

func checkKey(key string) error {
	if len(key) > maxKeyLen || !keyRule.MatchString(key) {
		return fmt.Errorf("blob key %q: use at most %d of A-Z a-z 0-9 . _ - in segments joined by '/', none of which begins with a '.'", key, maxKeyLen)
	}
	return nil
}
