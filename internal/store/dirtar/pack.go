// Package dirtar converts between a gang's output directory and the tar archive
// in which it is stored.
package dirtar

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// MaxEntries limits the files, links and subdirectories of a directory.
const MaxEntries = 1_000_000

// ErrInvalid is wrapped by errors that are caused by the content, so a retry cannot help.
var ErrInvalid = errors.New("invalid output")

// ErrPackAgain means that a file failed halfway, so the archive is unusable. The next Pack skips that file.
var ErrPackAgain = errors.New("a file changed or failed while it was archived")

const (
	// largeFileBytes is the size from which a file never shares a piece with other files. Package pieces stores an
	// archive as such pieces.
	largeFileBytes = 1 << 20
	// cutEveryBytes is the mean distance between cuts among smaller files.
	cutEveryBytes = 4 << 20
	headerBytes   = 512
	copyBytes     = 256 << 10
)

// Cutter receives an archive. Each call of Cut ends the current piece.
type Cutter interface {
	io.Writer
	Cut()
}

// Pack writes the entries as an archive. Equal content gives equal bytes. It skips files that it cannot open.
func (l *Listing) Pack(ctx context.Context, to Cutter) error {
	w := &writer{ctx: ctx, to: to}
	archive := tar.NewWriter(w)
	buffer := make([]byte, copyBytes)
	var last lastFolder
	defer last.close()
	for _, e := range l.Entries {
		if e.failed {
			continue
		}
		if e.standsAlone() {
			to.Cut()
		}
		start := w.written
		err := e.pack(archive, &last, buffer)
		if w.err != nil {
			return w.err
		}
		if err != nil {
			e.failed = true
			l.Skip(e.Name, err)
		}
		if err != nil && w.written > start {
			return ErrPackAgain
		}
		if e.standsAlone() {
			to.Cut()
		}
	}
	return archive.Close()
}

// standsAlone reports whether the archive is cut before and after an entry. The result depends only on the entry, so
// a change to one file leaves the pieces of most other files unchanged.
func (e *Entry) standsAlone() bool {
	nameHash := int64(crc32.ChecksumIEEE([]byte(e.Name)) % cutEveryBytes)
	return e.Bytes >= largeFileBytes || nameHash < e.Bytes+headerBytes
}

// writer fails once ctx ends. It records its error, so that callers can distinguish write errors from read errors.
type writer struct {
	ctx     context.Context
	to      io.Writer
	written int64
	err     error
}

func (w *writer) Write(p []byte) (int, error) {
	w.err = cmp.Or(w.err, context.Cause(w.ctx))
	if w.err != nil {
		return 0, w.err
	}
	n, err := w.to.Write(p)
	w.written += int64(n)
	w.err = err
	return n, err
}

func (e *Entry) pack(archive *tar.Writer, last *lastFolder, buffer []byte) error {
	header := &tar.Header{Name: e.Name, Mode: 0o755, ModTime: time.Unix(0, 0)}
	switch e.Type {
	case fs.ModeDir:
		header.Typeflag = tar.TypeDir
		header.Name = e.Name + "/"
	case fs.ModeSymlink:
		header.Typeflag = tar.TypeSymlink
		header.Linkname = e.target
	default:
		return e.packFile(archive, header, last, buffer)
	}
	return archive.WriteHeader(header)
}

func (e *Entry) packFile(archive *tar.Writer, header *tar.Header, last *lastFolder, buffer []byte) error {
	f, err := e.open(last)
	if err != nil {
		return err
	}
	defer f.Close()
	before, err := f.Stat()
	if err != nil {
		return err
	}
	header.Typeflag = tar.TypeReg
	header.Size = e.Bytes
	if before.Mode()&0o100 == 0 {
		header.Mode = 0o644
	}
	if before.Mode()&0o077 == 0 {
		header.Mode &^= 0o077 // a private file stays private
	}
	err = archive.WriteHeader(header)
	if err == nil && before.Mode().IsRegular() {
		_, err = io.CopyBuffer(archive, io.LimitReader(f, e.Bytes), buffer)
	}
	if after, statErr := f.Stat(); statErr != nil || after.Size() != e.Bytes || !after.ModTime().Equal(before.ModTime()) {
		return errors.New("it changed while the output was stored")
	}
	return cmp.Or(err, archive.Flush())
}

// linkTarget returns the target of the symbolic link name in dir as a clean relative path.
// paths are the absolute paths of dir.
func linkTarget(dir *os.Root, paths []string, name string) (string, error) {
	written, err := dir.Readlink(name)
	if err != nil {
		return "", err
	}
	if target := filepath.Clean(written); StaysInside(name, target) {
		return target, nil
	}
	for _, path := range paths {
		if target, err := filepath.Rel(filepath.Join(path, filepath.Dir(name)), written); err == nil && StaysInside(name, target) {
			return target, nil
		}
	}
	return "", errLinkOutside
}

// StaysInside reports whether a symbolic link cannot lead out of its tree.
// It requires a clean target, in which no ".." can follow another link.
func StaysInside(name, target string) bool {
	return !filepath.IsAbs(target) && filepath.Clean(target) == target && filepath.IsLocal(filepath.Join(filepath.Dir(name), target))
}
