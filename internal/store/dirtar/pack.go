// Package dirtar converts between a gang's output directory and the tar archive
// in which it is stored.
package dirtar

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// MaxEntries limits the files, links and subdirectories of a directory.
const MaxEntries = 1_000_000

// ErrInvalid is wrapped by errors that the content causes, so a retry cannot help.
var ErrInvalid = errors.New("invalid output")

// Pack writes entries to an empty file as an archive. Equal content gives equal bytes. It skips
// files that are unreadable or change meanwhile, and fails only if ctx ends or it cannot write.
func (l *Listing) Pack(ctx context.Context, to *os.File, entries []*Entry) error {
	for _, e := range entries {
		start, err := to.Seek(0, io.SeekCurrent)
		if err != nil {
			return err
		}
		w := &writer{ctx: ctx, to: to}
		if err := e.pack(tar.NewWriter(w)); w.err != nil {
			return w.err
		} else if err != nil {
			l.Skip(e.Name, err)
			_, err := to.Seek(start, io.SeekStart)
			if err := errors.Join(err, to.Truncate(start)); err != nil {
				return err
			}
		}
	}
	return tar.NewWriter(to).Close()
}

// writer stops when ctx ends. It keeps its error, to tell it from that of a reader.
type writer struct {
	ctx context.Context
	to  io.Writer
	err error
}

func (w *writer) Write(p []byte) (n int, _ error) {
	if w.err = cmp.Or(w.err, context.Cause(w.ctx)); w.err == nil {
		n, w.err = w.to.Write(p)
	}
	return n, w.err
}

func (e *Entry) pack(archive *tar.Writer) error {
	header := &tar.Header{Name: e.Name, Mode: 0o755, ModTime: time.Unix(0, 0)}
	switch e.Type {
	case fs.ModeDir:
		header.Typeflag, header.Name = tar.TypeDir, e.Name+"/"
	case fs.ModeSymlink:
		header.Typeflag, header.Linkname = tar.TypeSymlink, e.target
	default:
		return e.packFile(archive, header)
	}
	return archive.WriteHeader(header)
}

func (e *Entry) packFile(archive *tar.Writer, header *tar.Header) error {
	f, err := e.Open()
	if err != nil {
		return err
	}
	defer f.Close()
	before, err := f.Stat()
	if err != nil {
		return err
	}
	header.Typeflag, header.Size = tar.TypeReg, e.Bytes
	if before.Mode()&0o100 == 0 {
		header.Mode = 0o644
	}
	if err = archive.WriteHeader(header); err == nil && before.Mode().IsRegular() {
		_, err = io.CopyN(archive, f, e.Bytes)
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
	return "", errors.New("a link to the outside")
}

// StaysInside reports whether a symbolic link cannot lead out of its tree.
// It requires a clean target, in which no ".." can follow another link.
func StaysInside(name, target string) bool {
	return !filepath.IsAbs(target) && filepath.Clean(target) == target && filepath.IsLocal(filepath.Join(filepath.Dir(name), target))
}
