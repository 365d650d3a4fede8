package dirtar

import (
	"archive/tar"
	"cmp"
	"fmt"
	"io"
	"os"
)

// UnpackMember merges the output directory of a gang's member into dir while fetch streams its archive.
func UnpackMember(dir *os.Root, member int, fetch func(io.Writer) error) error {
	r, w := io.Pipe()
	defer r.Close()
	go func() { w.CloseWithError(fetch(w)) }()
	if err := Unpack(r, dir, fmt.Sprintf(".member-%d", member)); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, r) // a checksum error follows the last byte
	return err
}

// UnpackFile is UnpackMember for a single file.
func UnpackFile(dir *os.Root, member int, name string, size int64, executable bool, fetch func(io.Writer) error) error {
	header := &tar.Header{Typeflag: tar.TypeReg, Name: name, Size: size}
	if executable {
		header.Mode = 0o755
	}
	return UnpackMember(dir, member, func(w io.Writer) error {
		archive := tar.NewWriter(w)
		return cmp.Or(archive.WriteHeader(header), fetch(archive), archive.Close())
	})
}
