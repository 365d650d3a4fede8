package dirtar

import (
	"archive/tar"
	"cmp"
	"io"
	"os"
)

// member merges what one member wrote in one attempt into a directory.
type member struct {
	dir    *os.Root
	suffix string
	links  pendingLinks
	// versions has the suffixed names that the member's files have got, by their plain names.
	versions map[string][]string
}

// unpack merges an archive while fetch streams it.
func (m *member) unpack(fetch func(io.Writer) error) error {
	r, w := io.Pipe()
	defer r.Close()
	go func() { w.CloseWithError(fetch(w)) }()
	if err := m.read(r); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, r) // a checksum error follows the last byte
	return err
}

// unpackFile is unpack for a single file.
func (m *member) unpackFile(name string, size int64, executable bool, fetch func(io.Writer) error) error {
	header := &tar.Header{Typeflag: tar.TypeReg, Name: name, Size: size}
	if executable {
		header.Mode = 0o755
	}
	return m.unpack(func(w io.Writer) error {
		archive := tar.NewWriter(w)
		return cmp.Or(archive.WriteHeader(header), fetch(archive), archive.Close())
	})
}

// finish creates the member's symbolic links.
func (m *member) finish() (err error) {
	m.links.flush(func(name, target string) {
		err = cmp.Or(err, m.unpackEntry(nil, &tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: target}))
	})
	return err
}
