package dirtar

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
)

// Unpack merges an archive into dir. If a file or link exists with different content,
// the new one is kept beside it, with suffix appended to its name.
func Unpack(r io.Reader, dir *os.Root, suffix string) error {
	archive := tar.NewReader(r)
	for range MaxEntries + 1 {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read archive: %w", err)
		}
		if err := unpackEntry(archive, header, dir, suffix); err != nil {
			return fmt.Errorf("unpack %q: %w", header.Name, err)
		}
	}
	return fmt.Errorf("%w: more than %d files", ErrInvalid, MaxEntries)
}

func unpackEntry(content io.Reader, header *tar.Header, dir *os.Root, suffix string) error {
	name := strings.TrimSuffix(header.Name, "/")
	if !fs.ValidPath(name) {
		return fmt.Errorf("%w: path must be relative and clean", ErrInvalid)
	}
	for parent := path.Dir(name); parent != "."; parent = path.Dir(parent) {
		if info, err := dir.Lstat(parent); err != nil || !info.IsDir() {
			return fmt.Errorf("%w: %q is not a directory", ErrInvalid, parent)
		}
	}
	if header.Typeflag == tar.TypeDir {
		return dir.MkdirAll(name, 0o755)
	}
	if _, err := dir.Lstat(name); err != nil {
		return create(content, header, dir, name)
	}
	if err := create(content, header, dir, name+suffix); err != nil {
		return err
	}
	if sum := checksum(dir, name); sum != nil && bytes.Equal(sum, checksum(dir, name+suffix)) {
		return dir.Remove(name + suffix)
	}
	return nil
}

func create(content io.Reader, header *tar.Header, dir *os.Root, name string) error {
	if header.Typeflag == tar.TypeSymlink && StaysInside(name, header.Linkname) {
		return dir.Symlink(header.Linkname, name)
	}
	if header.Typeflag != tar.TypeReg {
		return fmt.Errorf("%w: neither a file nor a link within the directory", ErrInvalid)
	}
	f, err := dir.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644|fs.FileMode(header.Mode)&0o111)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	return errors.Join(err, f.Close())
}

// checksum identifies the content of a file or link; it is nil if that cannot be read.
func checksum(dir *os.Root, name string) []byte {
	if target, err := dir.Readlink(name); err == nil {
		return []byte("link to " + target)
	}
	f, err := dir.Open(name)
	if err != nil {
		return nil
	}
	defer f.Close()
	sum := sha256.New()
	if _, err := io.Copy(sum, f); err != nil {
		return nil
	}
	return sum.Sum(nil)
}
