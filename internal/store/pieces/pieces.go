// Package pieces stores a tar archive as a list of content-addressed pieces, so that an upload needs no
// staging copy, continues where it was interrupted, and shares unchanged files with earlier archives.
//
// All objects of an archive are in one folder of the blob store:
//
//	SHA256.tar     an archive that has only one piece
//	SHA256.pieces  the list of a larger archive, named after the digest of the whole archive
//	SHA256.piece   a part of such an archive
//
// The pieces in their order are the archive, byte for byte. Open and Fetch read both forms.
package pieces

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"path"
	"regexp"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
)

const (
	pieceExtension = ".piece"
	// maxListBytes limits the size of a piece list. It is enough for an archive of more than 8 TiB.
	maxListBytes = 64 << 20
)

var digestPattern = regexp.MustCompile(`^[0-9a-f]{64}$`)

type piece struct {
	SHA256 string `json:"sha256"`
	Bytes  int64  `json:"bytes"`
}

type pieceList struct {
	Pieces []piece `json:"pieces"`
}

func isList(key string) bool { return path.Ext(key) == gang.PiecesExtension }

// readList returns the pieces of an archive. Their keys are always in the list's folder, whatever the list contains.
func readList(ctx context.Context, store *blob.Store, key string) ([]gang.Artifact, error) {
	content, err := store.ReadRange(ctx, key, 0, maxListBytes)
	if err != nil {
		return nil, err
	}
	var l pieceList
	if err := json.Unmarshal(content, &l); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", blob.ErrDamaged, key, err)
	}
	objects := make([]gang.Artifact, len(l.Pieces))
	for i, p := range l.Pieces {
		if !digestPattern.MatchString(p.SHA256) || p.Bytes <= 0 {
			return nil, fmt.Errorf("%w: %s: piece %d is invalid", blob.ErrDamaged, key, i)
		}
		objects[i] = gang.Artifact{Key: path.Join(path.Dir(key), p.SHA256+pieceExtension), SHA256: p.SHA256, Bytes: p.Bytes}
	}
	return objects, nil
}

// readWholeList is like readList, and checks that the pieces add up to the archive's size.
func readWholeList(ctx context.Context, store *blob.Store, a gang.Artifact) ([]gang.Artifact, error) {
	objects, err := readList(ctx, store, a.Key)
	if err != nil {
		return nil, err
	}
	var total int64
	for _, object := range objects {
		total += object.Bytes
	}
	if total != a.Bytes {
		return nil, fmt.Errorf("%w: %s lists %d bytes, expected %d", blob.ErrDamaged, a.Key, total, a.Bytes)
	}
	return objects, nil
}

// Fetch is like blob.Store.Fetch, and also joins the pieces of a list.
func Fetch(ctx context.Context, store *blob.Store, a gang.Artifact, to io.Writer) error {
	if !isList(a.Key) {
		return store.Fetch(ctx, a, to)
	}
	objects, err := readWholeList(ctx, store, a)
	if err != nil {
		return err
	}
	for _, object := range objects {
		if err := store.Fetch(ctx, object, to); err != nil {
			return err
		}
	}
	return nil
}
