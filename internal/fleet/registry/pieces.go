package registry

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

const pieceType = "application/octet-stream"

// Pieces stores the content-addressed pieces of files.
type Pieces struct{ blobs *blob.Store }

func storeError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", catalog.ErrStore, err)
}

// PieceSize returns the size of a stored piece. The error wraps catalog.ErrNotFound if there is none.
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
	if _, err := p.PieceSize(ctx, sum); err == nil {
		return storeError(p.blobs.Replace(ctx, weights.PieceKey(sum), data, pieceType))
	}
	_, err := p.blobs.PutContent(ctx, weights.PiecePrefix, bytes.NewReader(data), "", pieceType)
	return storeError(err)
}
