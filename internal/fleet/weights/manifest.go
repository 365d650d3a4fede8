// Package weights defines the immutable manifests that describe model weights and container
// images, their layout in the blob store, and the messages that distribute them to nodes.
package weights

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	// Format is the version of the manifest's encoding.
	Format = 1
	// PieceBytes is the unit in which files are stored, verified and forwarded.
	PieceBytes = 4 << 20
	// MaxManifestBytes is the maximum size of an encoded manifest, which limits a version to about 2 TB.
	MaxManifestBytes = 32 << 20
	// MaxFiles is the maximum number of files in a version.
	MaxFiles = 1 << 16
	// PrivateDir is a directory of a version that only the owner of a node's cache can enter.
	PrivateDir = ".gangd-private"

	maxPathBytes = 1024
	maxNameBytes = 255
	// maxUnpackedBytes keeps sums of sizes from overflowing.
	maxUnpackedBytes = 1 << 44
)

// Blob store prefixes. Objects below them are named by their SHA-256, so versions share pieces.
const (
	PiecePrefix    = "weights/pieces/"
	ManifestPrefix = "weights/manifests/"
)

// PieceKey returns the blob key of the piece with this SHA-256.
func PieceKey(sum string) string { return PiecePrefix + sum }

// ManifestKey returns the blob key of the manifest with this digest.
func ManifestKey(digest string) string { return ManifestPrefix + digest }

// ErrInvalidManifest is wrapped by the errors of Validate and Decode.
var ErrInvalidManifest = errors.New("invalid manifest")

// Manifest lists the files of one version, sorted by path. It has no name or
// timestamp, so equal content has an equal digest.
type Manifest struct {
	Format int    `json:"format"`
	Files  []File `json:"files"`
}

// File is a regular file of a version. Hashes are lowercase hexadecimal SHA-256.
type File struct {
	// Path is relative and slash-separated.
	Path  string `json:"path"`
	Bytes int64  `json:"bytes"`
	// Pieces has a hash for every PieceBytes of the file; the last piece may be shorter.
	Pieces []string `json:"pieces,omitempty"`
	// Unpacked is positive for an OCI layer, which nodes unpack. It is the maximum disk space of the unpacked layer, in bytes.
	Unpacked int64 `json:"unpacked,omitempty"`
}

// ID returns an identifier of the file's content. It is derived from the piece hashes, so verifying the pieces also
// verifies the ID.
func (f File) ID() string { return Sum(fmt.Appendf(nil, "%d:%s", f.Bytes, strings.Join(f.Pieces, ""))) }

// Piece returns the position of piece i in the file.
func (f File) Piece(i int) (offset, bytes int64) {
	offset = int64(i) * PieceBytes
	return offset, min(PieceBytes, f.Bytes-offset)
}

// NewManifest sorts and validates the files.
func NewManifest(files []File) (*Manifest, error) {
	m := &Manifest{Format: Format, Files: slices.Clone(files)}
	slices.SortFunc(m.Files, func(a, b File) int { return strings.Compare(a.Path, b.Path) })
	if err := m.Validate(); err != nil {
		return nil, err
	}
	data, _ := m.Encode()
	return m, checkSize(data)
}

// Encode returns the stored form of the manifest and its digest, which identifies the version.
func (m *Manifest) Encode() (data []byte, digest string) {
	data, _ = json.Marshal(m) // strings and integers always encode
	return data, Sum(data)
}

// Decode parses and validates a manifest. The caller compares Sum(data) with the digest it expects.
func Decode(data []byte) (*Manifest, error) {
	if err := checkSize(data); err != nil {
		return nil, err
	}
	m := new(Manifest)
	if err := json.Unmarshal(data, m); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidManifest, err)
	}
	if err := m.Validate(); err != nil {
		return nil, err
	}
	return m, nil
}

func checkSize(data []byte) error {
	if len(data) > MaxManifestBytes {
		return fmt.Errorf("%w: %d bytes exceed the limit of %d", ErrInvalidManifest, len(data), MaxManifestBytes)
	}
	return nil
}

// Validate checks that the files can be created below one directory, and nowhere else.
func (m *Manifest) Validate() error {
	if m.Format != Format {
		return fmt.Errorf("%w: format %d is not supported", ErrInvalidManifest, m.Format)
	}
	if len(m.Files) == 0 || len(m.Files) > MaxFiles {
		return fmt.Errorf("%w: it has %d files, but must have 1 to %d", ErrInvalidManifest, len(m.Files), MaxFiles)
	}
	paths := make(map[string]bool)
	for i, f := range m.Files {
		err := f.validate()
		if i > 0 && f.Path <= m.Files[i-1].Path && err == nil {
			err = errors.New("the path is repeated or not sorted")
		}
		for dir := path.Dir(f.Path); err == nil && dir != "."; dir = path.Dir(dir) {
			if paths[dir] {
				err = fmt.Errorf("%q is both a file and a directory", dir)
			}
		}
		if err != nil {
			return fmt.Errorf("%w: file %.200q: %w", ErrInvalidManifest, f.Path, err)
		}
		paths[f.Path] = true
	}
	return nil
}

func (f File) validate() error {
	if err := CheckPath(f.Path); err != nil {
		return err
	}
	if covered := int64(len(f.Pieces)) * PieceBytes; f.Bytes < 0 || f.Bytes > covered || f.Bytes <= covered-PieceBytes {
		return fmt.Errorf("%d pieces do not match a size of %d bytes", len(f.Pieces), f.Bytes)
	}
	if f.Unpacked < 0 || f.Unpacked > maxUnpackedBytes {
		return fmt.Errorf("an unpacked size of %d bytes is out of range", f.Unpacked)
	}
	if slices.ContainsFunc(f.Pieces, func(s string) bool { return !IsSum(s) }) {
		return errors.New("hashes must be 64 lowercase hexadecimal digits")
	}
	return nil
}

// CheckPath returns an error if p cannot be the path of a file in a manifest.
func CheckPath(p string) error {
	names := strings.Split(p, "/")
	switch {
	case path.IsAbs(p) || slices.Contains(names, ".."):
		return errors.New("the path escapes the model's directory")
	case p == "." || path.Clean(p) != p:
		return errors.New(`the path has an empty or "." element`)
	case len(p) > maxPathBytes || slices.ContainsFunc(names, func(n string) bool { return len(n) > maxNameBytes }):
		return fmt.Errorf("paths are limited to %d bytes, and names to %d", maxPathBytes, maxNameBytes)
	case !utf8.ValidString(p) || strings.ContainsFunc(p, unicode.IsControl):
		return errors.New("the path must be UTF-8 without control characters")
	}
	return nil
}

// Distinct returns the files in manifest order, without those whose content repeats an earlier file.
func (m *Manifest) Distinct() []File {
	seen := make(map[string]bool)
	return slices.DeleteFunc(slices.Clone(m.Files), func(f File) bool {
		id := f.ID()
		repeated := seen[id]
		seen[id] = true
		return repeated
	})
}

// Layers returns the files that nodes unpack.
func (m *Manifest) Layers() []File {
	return slices.DeleteFunc(slices.Clone(m.Files), func(f File) bool { return f.Unpacked == 0 })
}

// Unpacked returns the disk space that the unpacked layers use on a node, in addition to Bytes.
func (m *Manifest) Unpacked() (n int64) {
	for _, f := range m.Files {
		n += f.Unpacked
	}
	return n
}

// Bytes returns the size of the version's files. Identical files count once.
func (m *Manifest) Bytes() (n int64) {
	for _, f := range m.Distinct() {
		n += f.Bytes
	}
	return n
}

// Sum returns the SHA-256 of data in lowercase hexadecimal.
func Sum(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}

// IsSum reports whether s has the form that Sum returns.
func IsSum(s string) bool {
	return len(s) == 2*sha256.Size && strings.Trim(s, "0123456789abcdef") == ""
}
