// Package dirtar converts between a gang's output directory and the tar archive
// in which it is stored.
package dirtar

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// MaxEntries limits the files, links and subdirectories of a directory.
const MaxEntries = 1_000_000

// ErrInvalid is wrapped by errors that the content causes, so a retry cannot help.
var ErrInvalid = errors.New("invalid output")

// Pack writes dir as an archive. Equal content gives equal bytes. path is the
// absolute path by which links may refer to dir; no link may point outside it.
func Pack(w io.Writer, dir *os.Root, path string) error {
	archive, entries := tar.NewWriter(w), 0
	err := fs.WalkDir(dir.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if entries++; entries > MaxEntries {
			return fmt.Errorf("%w: more than %d files", ErrInvalid, MaxEntries)
		}
		header := &tar.Header{Name: name, Mode: 0o755, ModTime: time.Unix(0, 0)}
		switch {
		case !fs.ValidPath(name):
			return fmt.Errorf("%w: the name %q is not UTF-8", ErrInvalid, name)
		case entry.Type().IsRegular():
			return packFile(archive, dir, header)
		case entry.IsDir():
			header.Typeflag, header.Name = tar.TypeDir, name+"/"
		case entry.Type() == fs.ModeSymlink:
			header.Typeflag = tar.TypeSymlink
			if header.Linkname, err = LinkTarget(dir, path, name); err != nil {
				return err
			}
		default:
			return nil // sockets and pipes have no content
		}
		return archive.WriteHeader(header)
	})
	if err != nil {
		return err
	}
	return archive.Close()
}

func packFile(archive *tar.Writer, dir *os.Root, header *tar.Header) error {
	f, err := dir.OpenFile(header.Name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // it may have become a pipe
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	header.Typeflag, header.Size = tar.TypeReg, info.Size()
	if info.Mode()&0o100 == 0 {
		header.Mode = 0o644
	}
	if err := archive.WriteHeader(header); err != nil {
		return err
	}
	_, err = io.CopyN(archive, f, header.Size)
	return err
}

// LinkTarget returns the target of the symbolic link name in dir as a clean relative
// path. path is the absolute path of dir. A target outside dir is ErrInvalid.
func LinkTarget(dir *os.Root, path, name string) (string, error) {
	written, err := dir.Readlink(name)
	if err != nil {
		return "", err
	}
	target := filepath.Clean(written)
	if filepath.IsAbs(target) {
		target, err = filepath.Rel(filepath.Join(path, filepath.Dir(name)), target)
	}
	if err != nil || !StaysInside(name, target) {
		return "", fmt.Errorf("%w: %s links to %s, outside its directory; copy the file instead", ErrInvalid, name, written)
	}
	return target, nil
}

// StaysInside reports whether a symbolic link cannot lead out of its tree.
// It requires a clean target, in which no ".." can follow another link.
func StaysInside(name, target string) bool {
	return !filepath.IsAbs(target) && filepath.Clean(target) == target && filepath.IsLocal(filepath.Join(filepath.Dir(name), target))
}
