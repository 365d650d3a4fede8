package blob

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/store/blob/blobtest"
)

func TestPartsFitS3Limits(t *testing.T) {
	for _, size := range []int64{0, 4 << 30, maxParts * minPartBytes, 79 << 30, 150 << 30, 5 << 40} {
		part, concurrency := planParts(size)
		if part*maxParts < size || part < 5<<20 || part > 5<<30 {
			t.Errorf("%d bytes: parts of %d bytes", size, part)
		}
		if buffers := (concurrency + spareParts) * part; size <= 150<<30 && buffers > uploadBufferBytes {
			t.Errorf("%d bytes: %d bytes of buffers", size, buffers)
		}
	}
}

// slowCreator reads one byte per interval.
type slowCreator time.Duration

func (c slowCreator) create(_ context.Context, _ string, content io.Reader, _ string) error {
	for {
		time.Sleep(time.Duration(c))
		if _, err := content.Read(make([]byte, 1)); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
	}
}

func TestUploadDeadlineFollowsProgress(t *testing.T) {
	for interval, want := range map[time.Duration]error{10 * time.Second: nil, time.Minute: context.DeadlineExceeded} {
		synctest.Test(t, func(t *testing.T) {
			s := &Store{creator: slowCreator(interval), retry: defaultBackoff}
			var moved atomic.Int64
			err := s.upload(WithProgress(t.Context(), &moved), "key", strings.NewReader(strings.Repeat("x", 360)), 360, "")
			if !errors.Is(err, want) || want == nil && moved.Load() != 360 {
				t.Errorf("one byte per %s: moved %d bytes with error %v, want %v", interval, moved.Load(), err, want)
			}
		})
	}
}

func TestCancelledUploadIsAborted(t *testing.T) {
	server := blobtest.NewS3(t)
	s := openBrisk(t, server)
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
