package pieces

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"hash"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

const (
	// maxPieceBytes is small enough for a piece to be sent to S3 in one request.
	maxPieceBytes = 8 << 20
	// parallelPieces is how many pieces are uploaded concurrently. A Writer holds at most these and the piece being
	// filled in memory.
	parallelPieces = 4
)

var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// Writer uploads an archive while it is written. A piece that the store already has is not sent again.
type Writer struct {
	ctx     context.Context
	store   *blob.Store
	prefix  string
	uploads *errgroup.Group
	// uploadCtx is canceled when an upload fails.
	uploadCtx context.Context

	archiveHash hash.Hash
	// hashed is closed once every flushed piece has been added to archiveHash. It is nil before the first flush.
	hashed chan struct{}

	bytes  int64
	pieces []*piece
	buffer *bytes.Buffer
	// cut is true if the next byte begins a new piece.
	cut bool
}

// Put stores the output of write below a prefix that ends with '/', and returns once it is durable. The artifact has
// the size and digest of the whole archive.
func Put(ctx context.Context, store *blob.Store, prefix string, write func(*Writer) error) (gang.Artifact, error) {
	w := &Writer{ctx: ctx, store: store, prefix: prefix, archiveHash: sha256.New(), buffer: buffers.Get().(*bytes.Buffer)}
	w.buffer.Reset()
	w.uploads, w.uploadCtx = errgroup.WithContext(ctx)
	w.uploads.SetLimit(parallelPieces)
	defer func() { buffers.Put(w.buffer) }()

	writeErr := write(w)
	if writeErr == nil && len(w.pieces) > 0 {
		w.flush()
	}
	if err := w.uploads.Wait(); err != nil {
		return gang.Artifact{}, err
	}
	if writeErr != nil {
		return gang.Artifact{}, writeErr
	}
	if len(w.pieces) == 0 {
		return store.PutContent(ctx, prefix, bytes.NewReader(w.buffer.Bytes()), ".tar", gang.DirectoryType)
	}
	return w.putList()
}

// Cut ends the current piece. Equal content between two cuts gives equal pieces.
func (w *Writer) Cut() { w.cut = w.buffer.Len() > 0 }

func (w *Writer) Write(p []byte) (int, error) {
	if err := context.Cause(w.uploadCtx); err != nil {
		return 0, err
	}
	w.bytes += int64(len(p))
	for rest := p; len(rest) > 0; {
		if w.cut || w.buffer.Len() == maxPieceBytes {
			w.flush()
		}
		n := min(len(rest), maxPieceBytes-w.buffer.Len())
		w.buffer.Write(rest[:n])
		rest = rest[n:]
	}
	return len(p), nil
}

// flush starts the upload of the buffer, and waits if too many are under way.
func (w *Writer) flush() {
	full := w.buffer
	p := &piece{Bytes: int64(full.Len())}
	w.pieces = append(w.pieces, p)
	previous := w.hashed
	hashed := make(chan struct{})
	w.hashed = hashed
	w.uploads.Go(func() error {
		defer buffers.Put(full)
		if previous != nil {
			<-previous
		}
		w.archiveHash.Write(full.Bytes()) // hash in this goroutine, so that the caller can keep writing
		close(hashed)
		a, err := w.store.PutContent(w.uploadCtx, w.prefix, bytes.NewReader(full.Bytes()), pieceExtension, "application/octet-stream")
		p.SHA256 = a.SHA256
		return err
	})
	w.buffer = buffers.Get().(*bytes.Buffer)
	w.buffer.Reset()
	w.cut = false
}

func (w *Writer) putList() (gang.Artifact, error) {
	var l pieceList
	for _, p := range w.pieces {
		l.Pieces = append(l.Pieces, *p)
	}
	digest := hex.EncodeToString(w.archiveHash.Sum(nil))
	a := gang.Artifact{Key: w.prefix + digest + gang.PiecesExtension, SHA256: digest, Bytes: w.bytes, ContentType: gang.DirectoryType}
	return a, w.store.Replace(w.ctx, a.Key, gang.Encode(l), "application/json")
}
