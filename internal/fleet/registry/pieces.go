package registry

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

const parallelUploads = 8

// Pieces stores the content-addressed pieces of files.
type Pieces struct{ blobs *blob.Store }

func storeError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", catalog.ErrStore, err)
}

// PieceSize returns the size of a stored piece, or wraps catalog.ErrNotFound.
func (p Pieces) PieceSize(ctx context.Context, sum string) (int64, error) {
	if weights.IsSum(sum) {
		if o, err := p.blobs.Stat(ctx, weights.PieceKey(sum)); !errors.Is(err, blob.ErrNotFound) {
			return o.Bytes, storeError(err)
		}
	}
	return 0, fmt.Errorf("piece %.64q is %w", sum, catalog.ErrNotFound)
}

// PutPiece stores data if it has the given SHA-256. It overwrites the piece, which repairs a corrupt one.
func (p Pieces) PutPiece(ctx context.Context, sum string, data []byte) error {
	if actual := weights.Sum(data); actual != sum {
		return gang.RefuseField("sha256", "the content has SHA-256 %s", actual)
	}
	const contentType = "application/octet-stream"
	if _, err := p.PieceSize(ctx, sum); err == nil {
		return storeError(p.blobs.Replace(ctx, weights.PieceKey(sum), data, contentType))
	}
	_, err := p.blobs.PutContent(ctx, weights.PiecePrefix, bytes.NewReader(data), "", contentType)
	return storeError(err)
}

// putFile stores a local file, and returns its manifest entry.
func (p Pieces) putFile(ctx context.Context, path string) (weights.File, error) {
	file := weights.File{Path: filepath.Base(path)}
	f, err := os.Open(path)
	if err != nil {
		return file, err
	}
	defer f.Close()
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelUploads)
	for {
		data, err := io.ReadAll(io.LimitReader(f, weights.PieceBytes))
		if err = errors.Join(err, ctx.Err()); err != nil || len(data) == 0 {
			return file, errors.Join(group.Wait(), err)
		}
		sum := weights.Sum(data)
		file.Pieces, file.Bytes = append(file.Pieces, sum), file.Bytes+int64(len(data))
		group.Go(func() error { return p.PutPiece(ctx, sum, data) })
	}
}
