package blob

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

func TestPartSize_FitsS3Limits(t *testing.T) {
	for _, size := range []int64{0, 4 << 30, 100e9, 10_000 << 24, 10_000<<24 + 1, 200 << 30, 5 << 40} {
		if part := partSize(size); part*10_000 < size || part < 5<<20 || part > 5<<30 {
			t.Errorf("partSize(%d) = %d, which is outside S3's limits", size, part)
		}
	}
}

func randomBytes(size int) []byte {
	content := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	return content
}

func sourceOf(t *testing.T, content []byte) *source {
	t.Helper()
	s, err := newSource(bytes.NewReader(content))
	if err := errors.Join(err, s.hash(t.Context(), io.Discard)); err != nil {
		t.Fatal(err)
	}
	return &s
}

// roundTrip stores content through a reader without ReadAt, and reads it back.
func roundTrip(t *testing.T, s *Store, content []byte) {
	t.Helper()
	if _, err := s.PutContent(t.Context(), "a/", struct{ io.ReadSeeker }{bytes.NewReader(content)}, "", ""); err != nil {
		t.Fatal(err)
	}
	if got, err := s.bucket.ReadAll(t.Context(), fmt.Sprintf("a/%x", sha256.Sum256(content))); err != nil || !bytes.Equal(got, content) {
		t.Errorf("stored %d bytes, but read back %d different bytes: %v", len(content), len(got), err)
	}
}

func TestPutContent_PartBoundaries(t *testing.T) {
	forEachStore(t, func(t *testing.T, s *Store) {
		for _, size := range []int{0, 1, minPartBytes, minPartBytes + 1, 2 * minPartBytes} {
			roundTrip(t, s, randomBytes(size))
		}
	})
}

// changingReader switches to different content once its first byte has been read a given number of times.
type changingReader struct {
	*bytes.Reader
	changed []byte
	passes  atomic.Int32
}

func (c *changingReader) ReadAt(p []byte, offset int64) (int, error) {
	if offset == 0 {
		c.passes.Add(-1)
	}
	if c.passes.Load() < 0 {
		return bytes.NewReader(c.changed).ReadAt(p, offset)
	}
	return c.Reader.ReadAt(p, offset)
}

func TestPutContent_RefusesChangingContent(t *testing.T) {
	forEachStore(t, func(t *testing.T, s *Store) {
		passes := []int32{1}
		if strings.HasPrefix(s.url, "s3:") {
			passes = []int32{1, 2} // without TLS, the client reads a part to sign it, and again to send it
		}
		for _, size := range []int{13, 1 << 20, minPartBytes + 1} {
			first, flipped := randomBytes(size), randomBytes(size)
			flipped[size/2] ^= 1
			for name, then := range map[string][]byte{"flipped": flipped, "truncated": first[:size/2], "grown": randomBytes(size + 1)} {
				for _, n := range passes {
					c := &changingReader{Reader: bytes.NewReader(first), changed: then}
					c.passes.Store(n)
					if _, err := s.PutContent(t.Context(), "a/", c, "", "text/plain"); !errors.Is(err, ErrDamaged) {
						t.Errorf("%d bytes, %s after %d passes: got %v, want ErrDamaged", size, name, n, err)
					}
				}
			}
		}
		if keys, err := s.Keys(t.Context(), "a/"); len(keys) > 0 || err != nil {
			t.Errorf("Keys = %v, %v, want none", keys, err)
		}
	})
}

func TestS3Upload_RetriesOnlyFailedRequests(t *testing.T) {
	type plan = []blobtest.Fault
	slowDown := slices.Repeat(plan{blobtest.Refuse(http.StatusServiceUnavailable, "SlowDown")}, 10)
	gone := blobtest.Refuse(http.StatusNotFound, "NoSuchUpload")
	for name, c := range map[string]struct {
		puts, posts plan
		moreParts   int
	}{
		"a throttled part":         {puts: append(plan{nil}, slowDown...), moreParts: 1},
		"a broken connection":      {puts: plan{nil, blobtest.CutRequest}, moreParts: 1},
		"a throttled start":        {posts: slowDown, moreParts: 2},
		"a throttled completion":   {posts: append(plan{nil}, slowDown...), moreParts: 2},
		"a lost response":          {posts: plan{nil, blobtest.CutResponse, gone}, moreParts: 2},
		"an expired upload":        {posts: plan{nil, gone}, moreParts: 4},
		"a conflicting completion": {posts: plan{nil, blobtest.Refuse(http.StatusConflict, "ConditionalRequestConflict")}, moreParts: 4},
	} {
		t.Run(name, func(t *testing.T) {
			const spare = 100
			server := blobtest.NewS3(t)
			server.Plan(http.MethodPut, append(c.puts, make(plan, spare)...)...)
			server.Plan(http.MethodPost, c.posts...)
			roundTrip(t, openWithoutSDKRetries(t, server).Persistent(), randomBytes(minPartBytes+1000))
			if got := spare - server.Planned(http.MethodPut); got != c.moreParts {
				t.Errorf("%d more parts were sent, want %d", got, c.moreParts)
			}
		})
	}
}

func TestS3Upload_AbortsWhenDenied(t *testing.T) {
	server := blobtest.NewS3(t)
	server.Plan(http.MethodPut, blobtest.Refuse(http.StatusForbidden, "AccessDenied"))
	server.Plan(http.MethodDelete, nil)
	_, err := openWithoutSDKRetries(t, server).Persistent().PutContent(t.Context(), "a/", bytes.NewReader(randomBytes(minPartBytes+1)), "", "")
	if aborted := server.Planned(http.MethodDelete) == 0; s3Code(err) != "AccessDenied" || !aborted {
		t.Errorf("aborted = %t and error = %v, want an abort and AccessDenied", aborted, err)
	}
}

func TestS3Upload_AwaitsGateBeforeCompleting(t *testing.T) {
	server := blobtest.NewS3(t)
	server.Plan(http.MethodPut, nil, nil)
	s := openWithoutSDKRetries(t, server)
	errClosed := errors.New("the gate is shut")
	ctx := WithWriteGate(t.Context(), func(context.Context) error {
		if server.Planned(http.MethodPut) == 0 {
			return errClosed
		}
		return nil
	})
	_, err := s.PutContent(ctx, "a/", bytes.NewReader(randomBytes(minPartBytes+1)), "", "")
	if keys, _ := s.Keys(t.Context(), "a/"); !errors.Is(err, errClosed) || len(keys) > 0 {
		t.Errorf("the store holds %v and PutContent returned %v, want no keys and the gate's error", keys, err)
	}
}

func TestS3Upload_HonorsURLParameters(t *testing.T) {
	for mode, wantChecksum := range map[string]bool{"when_supported": true, "when_required": false} {
		server := blobtest.NewS3(t)
		s := openStore(t, server.URL+"&prefix=team/&ssetype=aws:kms&kmskeyid=k&request_checksum_calculation="+mode)
		check := func(server http.Handler, w http.ResponseWriter, r *http.Request) {
			h := r.Header.Get
			if !strings.HasPrefix(r.URL.Path, "/videos/team/a/") || (h("X-Amz-Checksum-Crc32")+h("X-Amz-Checksum-Algorithm") != "") != wantChecksum {
				t.Errorf("%s: the request for %s has the wrong prefix or checksum headers: %v", mode, r.URL, r.Header)
			}
			got := [...]string{h("X-Amz-Server-Side-Encryption"), h("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id"), h("Content-Type")}
			if !r.URL.Query().Has("partNumber") && got != [...]string{"aws:kms", "k", "text/plain; charset=utf-8"} {
				t.Errorf("%s: the request for %s has the wrong encryption or content type headers: %q", mode, r.URL, got)
			}
			server.ServeHTTP(w, r)
		}
		server.Plan(http.MethodPut, check, check, check)
		server.Plan(http.MethodPost, check)
		roundTrip(t, s, []byte("x"))
		roundTrip(t, s, bytes.Repeat([]byte("x"), minPartBytes+1))
	}
}

func TestS3Upload_FilesShareOneLimit(t *testing.T) {
	for _, files := range []int{1, 8} {
		synctest.Test(t, func(t *testing.T) {
			var started atomic.Int32
			var group errgroup.Group
			respond := make(chan struct{})
			for range files {
				u := s3Upload{store: &Store{retry: defaultBackoff}, content: sourceOf(t, nil)}
				u.content.size = 100 << 24
				u.content.sums = make([]partSums, 100)
				group.Go(func() error {
					return u.sendParts(t.Context(), func(context.Context, int, io.Reader) error {
						started.Add(1)
						<-respond
						return nil
					})
				})
			}
			synctest.Wait()
			concurrent := started.Load()
			close(respond)
			if err := group.Wait(); err != nil || concurrent != 64 || int(started.Load()) != 100*files {
				t.Errorf("%d files: %d concurrent requests and %d in total (error: %v), want 64 concurrent and 100 per file", files, concurrent, started.Load(), err)
			}
		})
	}
}

func TestS3Upload_TimesOutOnlyWithoutProgress(t *testing.T) {
	for interval, want := range map[time.Duration]error{10 * time.Second: nil, time.Minute: context.DeadlineExceeded} {
		synctest.Test(t, func(t *testing.T) {
			u := s3Upload{store: &Store{retry: defaultBackoff}, content: sourceOf(t, randomBytes(360))}
			var moved atomic.Int64
			err := u.sendPart(WithProgress(t.Context(), &moved), 0, func(_ context.Context, _ int, body io.Reader) error {
				_, err := io.ReadAll(readerFunc(func(p []byte) (int, error) {
					time.Sleep(interval)
					return body.Read(p[:1])
				}))
				return err
			})
			if !errors.Is(err, want) || want == nil && moved.Load() != 360 {
				t.Errorf("one byte per %s: moved %d bytes with error %v, want %v", interval, moved.Load(), err, want)
			}
		})
	}
}

func TestS3Upload_AbortsWhenCanceled(t *testing.T) {
	server := blobtest.NewS3(t)
	s := openWithoutSDKRetries(t, server)
	server.Plan(http.MethodDelete, nil)
	// The abort is best effort, and a busy machine may miss its timeout.
	for range 5 {
		ctx, cancel := context.WithCancel(t.Context())
		server.Plan(http.MethodPut, func(http.Handler, http.ResponseWriter, *http.Request) { cancel() })
		_, err := s.PutContent(ctx, "checkpoints/a/", bytes.NewReader(make([]byte, 3*minPartBytes)), "", "text/plain")
		cancel()
		if err == nil {
			t.Fatal("a cancelled upload succeeded")
		}
		if server.Planned(http.MethodDelete) == 0 {
			return
		}
	}
	t.Error("the multipart upload was not aborted")
}
