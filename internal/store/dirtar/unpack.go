package dirtar

import (
	"archive/tar"
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"sync"

	"github.com/gangd/gangd/internal/gang"
)

var (
	errEntryType = fmt.Errorf("%w: neither a file nor a link within the directory", ErrInvalid)
	copyBuffers  = sync.Pool{New: func() any { return new([copyBytes]byte) }}
)

// Merge unpacks the parts of a gang's output into dir, in order. The first version of a file gets the plain name, and
// each different version gets the suffix of its part.
func Merge(dir *os.Root, parts []gang.OutputPart, fetch func(gang.OutputPart, io.Writer) error) error {
	return merge(&diskFolder{root: dir}, parts, func(part gang.OutputPart, add func(*tar.Header, io.Reader) error) error {
		return stream(func(w io.Writer) error { return fetch(part, w) }, func(r io.Reader) error { return readPart(part, r, add) })
	})
}

// stream lets read consume what fetch writes. A pipe is unbuffered, so each end has a buffer, which lets both work
// concurrently.
func stream(fetch func(io.Writer) error, read func(io.Reader) error) error {
	r, w := io.Pipe()
	defer r.Close()
	go func() {
		buffered := bufio.NewWriterSize(w, copyBytes)
		err := fetch(buffered)
		w.CloseWithError(cmp.Or(err, buffered.Flush()))
	}()
	buffered := bufio.NewReaderSize(r, copyBytes)
	if err := read(buffered); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, buffered) // read to the end, because a checksum error comes after the last byte
	return err
}

// readPart calls add for each entry of a part, which is an archive or a single file. During the call, r is at the
// start of the entry's content.
func readPart(part gang.OutputPart, r io.Reader, add func(*tar.Header, io.Reader) error) error {
	if part.File != "" {
		header := &tar.Header{Typeflag: tar.TypeReg, Name: part.File, Size: part.Bytes}
		if part.Executable {
			header.Mode = 0o755
		}
		return add(header, r)
	}
	archive := tar.NewReader(r)
	for range MaxEntries + 1 {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read archive: %w", err)
		}
		if err := add(header, archive); err != nil {
			return err
		}
	}
	return fmt.Errorf("%w: more than %d files", ErrInvalid, MaxEntries)
}

// diskFolder is a destination on disk.
type diskFolder struct {
	root *os.Root
	last lastFolder
}

func (d *diskFolder) exists(name string) bool {
	folder, base, err := d.last.locate(d.root, name)
	if err == nil {
		_, err = folder.Lstat(base)
	}
	return err == nil
}

func (d *diskFolder) blocksFolder(name string) bool {
	info, err := d.root.Lstat(name)
	return err == nil && !info.IsDir()
}

func (d *diskFolder) mkdirAll(name string) error { return d.root.MkdirAll(name, 0o755) }

func (d *diskFolder) create(name string, header *tar.Header, content io.Reader) error {
	if header.Typeflag != tar.TypeReg {
		return createEntry(content, header, d.root, name) // use the root, because a link's target may be outside its own folder
	}
	folder, base, err := d.last.locate(d.root, name)
	if err != nil {
		return err
	}
	return createEntry(content, header, folder, base)
}

func (d *diskFolder) sameContent(existing, created string) bool {
	return sameContent(context.Background(), d.root, existing, d.root, created)
}

func (d *diskFolder) remove(name string) error { return d.root.Remove(name) }

func (d *diskFolder) within(folder string, do func(destination[io.Reader]) error) error {
	root, err := d.root.OpenRoot(folder)
	if err != nil {
		return err
	}
	defer root.Close()
	inner := &diskFolder{root: root}
	defer inner.last.close()
	return do(inner)
}

func createEntry(content io.Reader, header *tar.Header, dir *os.Root, name string) error {
	if header.Typeflag == tar.TypeSymlink && StaysInside(name, header.Linkname) {
		return dir.Symlink(header.Linkname, name)
	}
	if header.Typeflag != tar.TypeReg {
		return errEntryType
	}
	f, err := dir.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, filePermissions(header))
	if err != nil {
		return err
	}
	buffer := copyBuffers.Get().(*[copyBytes]byte)
	defer copyBuffers.Put(buffer)
	_, err = io.CopyBuffer(struct{ io.Writer }{f}, content, buffer[:]) // hide the file's ReadFrom method, which would ignore the buffer
	return errors.Join(err, f.Close())
}

// filePermissions returns the mode of an unpacked file. Its owner can always read and write it, and nobody else can write it.
func filePermissions(header *tar.Header) fs.FileMode { return 0o600 | fs.FileMode(header.Mode)&0o155 }
