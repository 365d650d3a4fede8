package weights

import (
	"crypto/sha256"
	"encoding/hex"
	"hash"
	"slices"
)

// Hasher is an io.Writer that computes the manifest entry of the data written to it.
type Hasher struct {
	piece  hash.Hash
	bytes  int64
	pieces []string
}

// NewHasher returns a Hasher with no data.
func NewHasher() *Hasher { return &Hasher{piece: sha256.New()} }

// Write implements io.Writer. It never fails.
func (h *Hasher) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		n := min(len(rest), PieceBytes-int(h.bytes%PieceBytes))
		h.piece.Write(rest[:n])
		rest = rest[n:]
		h.bytes += int64(n)
		if h.bytes%PieceBytes == 0 {
			h.pieces = append(h.pieces, hex.EncodeToString(h.piece.Sum(nil)))
			h.piece.Reset()
		}
	}
	return len(p), nil
}

// File returns the entry for the content written so far.
func (h *Hasher) File(path string) File {
	f := File{Path: path, Bytes: h.bytes, Pieces: slices.Clone(h.pieces)}
	if h.bytes%PieceBytes != 0 {
		f.Pieces = append(f.Pieces, hex.EncodeToString(h.piece.Sum(nil)))
	}
	return f
}
