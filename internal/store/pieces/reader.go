package pieces

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sort"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

// Open is like blob.Store.Open, and also joins the pieces of a list.
func Open(ctx context.Context, from *blob.Store, key string) (io.ReadSeekCloser, error) {
	if !isList(key) {
		return from.Open(ctx, key)
	}
	objects, err := readList(ctx, from, key)
	if err != nil {
		return nil, err
	}
	j := &joined{ctx: ctx, store: from, objects: objects}
	var size int64
	for _, object := range objects {
		size += object.Bytes
		j.ends = append(j.ends, size)
	}
	return struct {
		io.ReadSeeker
		io.Closer
	}{io.NewSectionReader(j, 0, size), j}, nil
}

// joined reads the pieces as one object. It keeps the current piece open, so it is not safe for concurrent use.
type joined struct {
	ctx     context.Context
	store   *blob.Store
	objects []gang.Artifact
	ends    []int64 // the offset at which each piece ends

	body  io.ReadSeekCloser // nil before the first read
	index int               // of body
}

// ReadAt implements io.ReaderAt for ranges within the archive.
func (j *joined) ReadAt(p []byte, offset int64) (int, error) {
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

// readPiece reads up to the end of the piece that has the offset.
func (j *joined) readPiece(p []byte, offset int64) (int, error) {
	index := sort.Search(len(j.ends), func(i int) bool { return j.ends[i] > offset })
	object := j.objects[index]
	if j.body == nil || j.index != index {
		j.Close()
		body, err := j.store.Open(j.ctx, object.Key)
		if err != nil {
			return 0, err
		}
		j.body = body
		j.index = index
	}
	left := j.ends[index] - offset
	if _, err := j.body.Seek(object.Bytes-left, io.SeekStart); err != nil {
		return 0, err
	}
	n, err := io.ReadFull(j.body, p[:min(int64(len(p)), left)])
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("%w: %s is too short", blob.ErrDamaged, object.Key)
	}
	return n, err
}

func (j *joined) Close() error {
	if j.body == nil {
		return nil
	}
	body := j.body
	j.body = nil
	return body.Close()
}
