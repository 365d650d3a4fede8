package dirtar

import (
	"archive/tar"
	"bufio"
	"cmp"
	"io"
	"os"
)

// memberMerger merges the files that one member wrote in one attempt into a directory.
type memberMerger struct {
	dir    *os.Root
	suffix string
	links  pendingLinks
	// versions maps a file's plain name to the suffixed names under which the member's versions of it were stored.
	versions map[string][]string

	// folder is the most recently created folder of the archive, and merged is its name after the merge.
	folder, mergedFolder string
	lastFolder           lastFolder
}

// unpack merges an archive while fetch streams it. A pipe is unbuffered, so each end has a buffer, which lets both
// work concurrently.
func (m *memberMerger) unpack(fetch func(io.Writer) error) error {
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
	_, err := io.Copy(io.Discard, buffered) // read to the end, because a checksum error comes after the last byte
	return err
}

// unpackFile is like unpack, for a single file.
func (m *memberMerger) unpackFile(name string, size int64, executable bool, fetch func(io.Writer) error) error {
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
func (m *memberMerger) finish() (err error) {
	m.links.flush(func(name, target string) {
		err = cmp.Or(err, m.unpackEntry(nil, &tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: target}))
	})
	return err
}
