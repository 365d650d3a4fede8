package dirtar

import (
	"archive/tar"
	"cmp"
	"fmt"
	"io"
	"os"
)

// Member merges the output of one member of a gang into a directory.
type Member struct {
	dir    *os.Root
	suffix string
	links  pendingLinks
}

// NewMember starts a merge. The caller ends it with Finish.
func NewMember(dir *os.Root, index int) *Member {
	return &Member{dir: dir, suffix: fmt.Sprintf(".member-%d", index), links: newPendingLinks()}
}

// UnpackMember merges an output that consists of one archive.
func UnpackMember(dir *os.Root, index int, fetch func(io.Writer) error) error {
	m := NewMember(dir, index)
	return cmp.Or(m.Unpack(fetch), m.Finish())
}

// Unpack merges an archive while fetch streams it.
func (m *Member) Unpack(fetch func(io.Writer) error) error {
	r, w := io.Pipe()
	defer r.Close()
	go func() { w.CloseWithError(fetch(w)) }()
	if err := m.read(r); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, r) // a checksum error follows the last byte
	return err
}

// UnpackFile is Unpack for a single file.
func (m *Member) UnpackFile(name string, size int64, executable bool, fetch func(io.Writer) error) error {
	header := &tar.Header{Typeflag: tar.TypeReg, Name: name, Size: size}
	if executable {
		header.Mode = 0o755
	}
	return m.Unpack(func(w io.Writer) error {
		archive := tar.NewWriter(w)
		return cmp.Or(archive.WriteHeader(header), fetch(archive), archive.Close())
	})
}

// Finish creates the member's symbolic links.
func (m *Member) Finish() (err error) {
	m.links.flush(func(name, target string) {
		err = cmp.Or(err, m.unpackEntry(nil, &tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: target}))
	})
	return err
}
