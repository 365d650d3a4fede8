package pieces

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sort"
	"sync"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// piecesAhead is how many pieces a sequential reader prefetches, to hide the store's latency.
const piecesAhead = 4

// Open is like blob.Store.Open, and also joins the pieces of a list.
func Open(ctx context.Context, store *blob.Store, key string) (io.ReadSeekCloser, error) {
	if !isList(key) {
		return store.Open(ctx, key)
	}
	objects, err := readList(ctx, store, key)
	if err != nil {
		return nil, err
	}
	return join(ctx, objects, func(ctx context.Context, a gang.Artifact) (io.ReadSeekCloser, error) { return store.Open(ctx, a.Key) }), nil
}

// pieceOpener opens one piece.
type pieceOpener func(context.Context, gang.Artifact) (io.ReadSeekCloser, error)

func join(ctx context.Context, objects []gang.Artifact, open pieceOpener) io.ReadSeekCloser {
	j := &joinedReader{ctx: ctx, openPiece: open, objects: objects}
	var size int64
	for _, object := range objects {
		size += object.Bytes
		j.ends = append(j.ends, size)
	}
	return struct {
		io.ReadSeeker
		io.Closer
	}{io.NewSectionReader(j, 0, size), j}
}

// joinedReader reads the pieces as one object. It keeps the current piece open, so it is not safe for concurrent use.
type joinedReader struct {
	ctx       context.Context
	openPiece pieceOpener
	objects   []gang.Artifact
	ends      []int64 // the offset at which each piece ends

	// requests are the open requests for consecutive pieces. The first is for the current piece, whose number is index.
	requests []request
	index    int
}

// request is a piece that is being opened.
type request struct {
	cancel context.CancelFunc
	// result blocks until the piece is open.
	result func() (io.ReadSeekCloser, error)
}

func (j *joinedReader) startRequest(index int) request {
	ctx, cancel := context.WithCancel(j.ctx)
	result := sync.OnceValues(func() (io.ReadSeekCloser, error) { return j.openPiece(ctx, j.objects[index]) })
	go result()
	return request{cancel, result}
}

func (r request) close() {
	r.cancel()
	if body, err := r.result(); err == nil {
		body.Close()
	}
}

// open returns the body of a piece, and closes the pieces before it.
func (j *joinedReader) open(index int) (io.ReadSeekCloser, error) {
	wanted := 1
	switch {
	case len(j.requests) > 0 && index == j.index:
	case len(j.requests) > 0 && index == j.index+1:
		j.requests[0].close()
		j.requests = j.requests[1:]
		wanted += piecesAhead
	default:
		j.Close()
	}
	j.index = index
	for len(j.requests) < min(wanted, len(j.objects)-index) {
		j.requests = append(j.requests, j.startRequest(index+len(j.requests)))
	}
	return j.requests[0].result()
}

// ReadAt implements io.ReaderAt for ranges within the archive.
func (j *joinedReader) ReadAt(p []byte, offset int64) (int, error) {
	done := 0
	for done < len(p) {
		n, err := j.readPiece(p[done:], offset+int64(done))
		done += n
		if err != nil {
			return done, err
		}
	}
	return done, nil
}

// readPiece reads from offset up to the end of the piece that contains it.
func (j *joinedReader) readPiece(p []byte, offset int64) (int, error) {
	index := sort.Search(len(j.ends), func(i int) bool { return j.ends[i] > offset })
	object := j.objects[index]
	body, err := j.open(index)
	if err != nil {
		j.Close() // drop the failed request, so that the next read tries again
		return 0, err
	}
	remaining := j.ends[index] - offset
	if _, err := body.Seek(object.Bytes-remaining, io.SeekStart); err != nil {
		return 0, err
	}
	n, err := io.ReadFull(body, p[:min(int64(len(p)), remaining)])
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("%w: %s is too short", blob.ErrDamaged, object.Key)
	}
	return n, err
}

func (j *joinedReader) Close() error {
	for _, r := range j.requests {
		r.cancel()
	}
	for _, r := range j.requests {
		r.close()
	}
	j.requests = nil
	return nil
}
