package dirtar

import (
	"archive/tar"
	"bufio"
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

	// folder is the latest folder of the archive that has been created, and merged is the name that it got.
	folder, merged string
	last           lastFolder
}

// unpack merges an archive while fetch streams it. A pipe holds no data, so each end has a
// buffer that lets it work while the other does.
func (m *member) unpack(fetch func(io.Writer) error) error {
	r, w := io.Pipe()
	defer r.Close()
	go func() {
		buffered := bufio.NewWriterSize(w, copyBytes)
		err := fetch(buffered)
		w.CloseWithError(cmp.Or(err, buffered.Flush()))
	}()
	buffered := bufio.NewReaderSize(r, copyBytes)
	if err := m.read(buffered); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, buffered) // a checksum error follows the last byte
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
