package blob

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"gocloud.dev/blob/s3blob"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

// faults are the transient faults that a store must recover from.
var faults = map[string]blobtest.Fault{
	"a concurrent write":   blobtest.Refuse(http.StatusConflict, "ConditionalRequestConflict"),
	"an internal error":    blobtest.Refuse(http.StatusInternalServerError, "InternalError"),
	"too many requests":    blobtest.Refuse(http.StatusServiceUnavailable, "SlowDown"),
	"a truncated request":  blobtest.CutRequest,
	"a truncated response": blobtest.CutResponse,
	noResponse:             blobtest.NeverRespond,
}

const noResponse = "no response"

func withFaults(t *testing.T, test func(t *testing.T, server *blobtest.S3, s *Store, fault blobtest.Fault)) {
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			server := blobtest.NewS3(t)
			s := openWithoutSDKRetries(t, server)
			if name == noResponse {
				s.retry.attempts = 10
				s.retry.timeout = 500 * time.Millisecond
			}
			test(t, server, s, fault)
		})
	}
}

// openWithoutSDKRetries opens a store whose S3 client does not retry, because its retries would take seconds.
func openWithoutSDKRetries(t *testing.T, server *blobtest.S3) *Store {
	s := openStore(t, server.URL)
	var client *s3.Client
	if !s.bucket.As(&client) {
		t.Fatal("the store has no S3 client")
	}
	client = s3.New(client.Options(), func(o *s3.Options) { o.Retryer = aws.NopRetryer{} })
	bucket, err := s3blob.OpenBucket(t.Context(), client, blobtest.Bucket, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { bucket.Close() })
	s.bucket = bucket
	s.backend = bucketCreator{bucket}
	return s
}

// For each call, a fault is injected into the first request with a given HTTP method.
func TestStore_RecoversFromTransientFaults(t *testing.T) {
	const prefix, manifest = "artifacts/sea-1/", "videos/v1"
	content := strings.Repeat("frame ", 1<<15)
	var stored gang.Artifact // before each call, this artifact is stored and the manifest is published
	calls := []struct {
		name, method string
		call         func(t *testing.T, s *Store) (any, error)
		want         any
	}{
		{"Publish", "PUT", func(t *testing.T, s *Store) (any, error) {
			return nil, errors.Join(s.Publish(t.Context(), "others/v2", 2), s.Publish(t.Context(), "others/v2", 2))
		}, nil},
		{"Publish of existing content", "GET", func(t *testing.T, s *Store) (any, error) {
			return nil, s.Publish(t.Context(), manifest, 1)
		}, nil},
		{"ReadManifest", "GET", func(t *testing.T, s *Store) (any, error) {
			var read int
			err := s.ReadManifest(t.Context(), manifest, &read)
			return read, err
		}, 1},
		{"PutContent", "PUT", func(t *testing.T, s *Store) (any, error) {
			a, err := s.PutContent(t.Context(), "artifacts/sea-2/", strings.NewReader(content), "", "text/plain")
			return a.Bytes, errors.Join(err, s.Fetch(t.Context(), a, io.Discard))
		}, int64(len(content))},
		{"PutContent of existing content", "HEAD", func(t *testing.T, s *Store) (any, error) {
			a, err := s.PutContent(t.Context(), prefix, strings.NewReader(content), "", "text/plain")
			return a == stored, err
		}, true},
		{"Stat", "HEAD", func(t *testing.T, s *Store) (any, error) {
			o, err := s.Stat(t.Context(), stored.Key)
			return o.Bytes, err
		}, int64(len(content))},
		{"Fetch", "GET", func(t *testing.T, s *Store) (any, error) {
			var got bytes.Buffer
			err := s.Fetch(t.Context(), stored, &got)
			return got.String() == content, err
		}, true},
		{"Open", "GET", func(t *testing.T, s *Store) (any, error) { return readFrom(t, s, stored.Key, 0) }, content},
		{"Open, and seek", "GET", func(t *testing.T, s *Store) (any, error) { return readFrom(t, s, stored.Key, 60_000) }, content[60_000:]},
		{"Keys", "GET", func(t *testing.T, s *Store) (any, error) {
			keys, err := s.Keys(t.Context(), prefix)
			return strings.Join(keys, " ") == stored.Key, err
		}, true},
		{"First", "GET", func(t *testing.T, s *Store) (any, error) {
			keys, err := s.First(t.Context(), "videos/", 5)
			return strings.Join(keys, " "), err
		}, manifest},
		{"Remove", "DELETE", func(t *testing.T, s *Store) (any, error) {
			err := s.Remove(t.Context(), stored.Key)
			_, gone := s.Stat(t.Context(), stored.Key)
			return errors.Is(gone, ErrNotFound), err
		}, true},
	}
	withFaults(t, func(t *testing.T, server *blobtest.S3, s *Store, fault blobtest.Fault) {
		for _, c := range calls {
			var err error
			stored, err = s.PutContent(t.Context(), prefix, strings.NewReader(content), "", "text/plain")
			if err != nil {
				t.Fatal(err)
			}
			if err := s.Publish(t.Context(), manifest, 1); err != nil {
				t.Fatal(err)
			}
			server.Plan(c.method, fault)
			if got, err := c.call(t, s); err != nil || got != c.want {
				t.Errorf("%s did not recover: got %.40q, %v", c.name, fmt.Sprint(got), err)
			}
			if server.Planned(c.method) > 0 {
				t.Errorf("%s: the fault did not happen", c.name)
			}
		}
	})
}

// A publisher that gives up does not know whether it has published. Whichever publisher comes next, exactly one
// manifest wins, and all publishers see the same one.
func TestPublish_HasOneWinnerAfterALostResponse(t *testing.T) {
	withFaults(t, func(t *testing.T, server *blobtest.S3, s *Store, fault blobtest.Fault) {
		savedRetry := s.retry
		s.retry.attempts = 1
		server.Plan("PUT", fault)
		if err := s.Publish(t.Context(), "videos/v1", "one"); err == nil || errors.Is(err, ErrAlreadyPublished) {
			t.Fatalf("the first Publish returned %v, want the injected fault", err)
		}
		s.retry = savedRetry
		two := s.Publish(t.Context(), "videos/v1", "two")
		one := s.Publish(t.Context(), "videos/v1", "one")
		var winner string
		if err := s.ReadManifest(t.Context(), "videos/v1", &winner); err != nil {
			t.Fatal(err)
		}
		for name, err := range map[string]error{"one": one, "two": two} {
			if (err == nil) != (name == winner) || err != nil && !errors.Is(err, ErrAlreadyPublished) {
				t.Errorf("the stored manifest is %q, but publishing %s returned %v; want nil for the winner and ErrAlreadyPublished for the loser", winner, name, err)
			}
		}
	})
}

// A multipart upload is atomic, and is also conditional on the key being free.
func TestMultipartUpload_IsAtomicUnderFaults(t *testing.T) {
	content := bytes.Repeat([]byte("0123456789abcdef"), 16<<16) // two parts
	for name, c := range map[string]struct {
		method string
		plan   []blobtest.Fault
	}{
		"a truncated part":                   {"PUT", []blobtest.Fault{blobtest.CutRequest}},
		"a concurrent write completes first": {"POST", []blobtest.Fault{nil, blobtest.Refuse(http.StatusConflict, "ConditionalRequestConflict")}},
		"an error with status 200":           {"POST", []blobtest.Fault{nil, blobtest.Refuse(http.StatusOK, "InternalError")}},
		"a truncated response":               {"POST", []blobtest.Fault{nil, blobtest.CutResponse}},
	} {
		t.Run(name, func(t *testing.T) {
			server := blobtest.NewS3(t)
			s := openWithoutSDKRetries(t, server)
			server.Plan(c.method, c.plan...)
			attempts := s.retry.attempts
			s.retry.attempts = 1
			_, err := s.PutContent(t.Context(), "artifacts/sea-1/", bytes.NewReader(content), "", "video/mp4")
			if err == nil || server.Planned(c.method) > 0 {
				t.Fatalf("the fault did not happen: %v", err)
			}
			s.retry.attempts = attempts
			sum := sha256.Sum256(content)
			key := fmt.Sprintf("artifacts/sea-1/%x", sum)
			if o, err := s.Stat(t.Context(), key); !errors.Is(err, ErrNotFound) && o.Bytes != int64(len(content)) {
				t.Errorf("after the fault Stat = %d bytes, %v, want no object or the whole one", o.Bytes, err)
			}
			a, err := s.PutContent(t.Context(), "artifacts/sea-1/", bytes.NewReader(content), "", "video/mp4")
			if err != nil {
				t.Fatal(err)
			}
			if err := s.Fetch(t.Context(), a, io.Discard); err != nil {
				t.Error(err)
			}
		})
	}
}

func readFrom(t *testing.T, s *Store, key string, offset int64) (string, error) {
	r, err := s.Open(t.Context(), key)
	if err != nil {
		return "", err
	}
	defer r.Close()
	if _, err := r.Seek(offset, io.SeekStart); err != nil {
		return "", err
	}
	got, err := io.ReadAll(r)
	return string(got), err
}

// A caller that mistook a missing bucket for an empty one would drop its records of the stored objects.
func TestStore_MissingBucketIsNotAMissingObject(t *testing.T) {
	s := openStore(t, strings.Replace(blobtest.NewS3(t).URL, blobtest.Bucket, "other", 1))
	_, opened := s.Open(t.Context(), "videos/v1")
	for call, err := range map[string]error{
		"Publish": s.Publish(t.Context(), "videos/v1", 1), "ReadManifest": s.ReadManifest(t.Context(), "videos/v1", new(int)), "Open": opened,
	} {
		if err == nil || errors.Is(err, ErrNotFound) || !strings.Contains(err.Error(), "bucket s3://other") {
			t.Errorf("%s returned %v, want an error that names the bucket and is not ErrNotFound", call, err)
		}
	}
}
