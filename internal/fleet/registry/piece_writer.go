package registry

import (
	"bytes"
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/fleet/weights"
)

const parallelUploads = 8

// pieceWriter stores a stream as pieces, which it holds for an import.
type pieceWriter struct {
	ctx     context.Context
	content *contentStore
	job     *importJob
	uploads *errgroup.Group
	file    weights.File
	sums    []*string // set by the uploads
	buffer  []byte
	// spareBuffers limits the concurrent uploads, because each upload needs a buffer.
	spareBuffers chan []byte
}

func (c *contentStore) newPieceWriter(ctx context.Context, job *importJob, path string) *pieceWriter {
	w := &pieceWriter{content: c, job: job, file: weights.File{Path: path}, spareBuffers: make(chan []byte, parallelUploads+1)}
	w.uploads, w.ctx = errgroup.WithContext(ctx)
	for range parallelUploads {
		w.spareBuffers <- nil
	}
	return w
}

// Write implements io.Writer.
func (w *pieceWriter) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		n := min(len(rest), weights.PieceBytes-len(w.buffer))
		w.buffer = append(w.buffer, rest[:n]...)
		rest = rest[n:]
		if len(w.buffer) == weights.PieceBytes {
			w.flush()
		}
	}
	return len(p), context.Cause(w.ctx)
}

func (w *pieceWriter) flush() {
	data := w.buffer
	sum := new(string)
	w.sums = append(w.sums, sum)
	w.file.Bytes += int64(len(data))
	w.uploads.Go(func() (err error) {
		w.content.holds.add(w.job, func() []string {
			stored, putErr := w.content.cfg.Blobs.PutContent(w.ctx, weights.PiecePrefix, bytes.NewReader(data), "", pieceType)
			*sum = stored.SHA256
			err = putErr
			if err != nil {
				*sum = weights.Sum(data)
				data = nil // do not reuse the buffer, because the failed request may still be reading it
			}
			return []string{*sum}
		})
		w.spareBuffers <- data[:0]
		return storeError(err)
	})
	w.buffer = <-w.spareBuffers
}

// close waits for the uploads, and returns the file that was written, even after an error.
func (w *pieceWriter) close() (weights.File, error) {
	if len(w.buffer) > 0 {
		w.flush()
	}
	err := w.uploads.Wait()
	for _, sum := range w.sums {
		w.file.Pieces = append(w.file.Pieces, *sum)
	}
	return w.file, err
}
