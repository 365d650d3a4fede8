package dirtar

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// read merges an archive. If an entry exists with different content,
// the new one is kept beside it, with the member's suffix appended to its name.
func (m *member) read(r io.Reader) error {
	archive := tar.NewReader(r)
	for range MaxEntries + 1 {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("read archive: %w", err)
		}
		if header.Typeflag == tar.TypeSymlink && validName(header.Name) && StaysInside(header.Name, header.Linkname) {
			m.links.targets[header.Name] = header.Linkname
		} else if err := m.unpackEntry(archive, header); err != nil {
			return fmt.Errorf("unpack %q: %w", header.Name, err)
		}
	}
	return fmt.Errorf("%w: more than %d files", ErrInvalid, MaxEntries)
}

func (m *member) unpackEntry(content io.Reader, header *tar.Header) error {
	dir, suffix, name := m.dir, m.suffix, strings.TrimSuffix(header.Name, "/")
	if !validName(name) {
		return fmt.Errorf("%w: path must be relative and clean", ErrInvalid)
	}
	directory := func(name string) string {
		return firstName(name, suffix, func(name string) bool {
			info, err := dir.Lstat(name)
			return err != nil || info.IsDir()
		})
	}
	parent := "."
	for part := range strings.SplitSeq(path.Dir(name), "/") {
		parent = directory(path.Join(parent, part)) // never a link
	}
	if err := dir.MkdirAll(parent, 0o755); err != nil {
		return err
	}
	if name = path.Join(parent, path.Base(name)); header.Typeflag == tar.TypeDir {
		m.links.record(path.Clean(header.Name), directory(name))
		return dir.MkdirAll(directory(name), 0o755)
	}
	free := firstName(name, suffix, func(name string) bool {
		_, err := dir.Lstat(name)
		return err != nil
	})
	if err := create(content, header, dir, free); err != nil {
		return err
	}
	m.links.record(header.Name, m.keepUnlessEqual(name, free))
	return nil
}

// keepUnlessEqual deletes the new version of a file if the plain name, or a later attempt of
// the same member, has that content. It returns the name under which the content remains.
func (m *member) keepUnlessEqual(plain, created string) string {
	if created == plain {
		return created
	}
	for _, other := range append([]string{plain}, m.versions[plain]...) {
		if sameContent(context.Background(), m.dir, other, m.dir, created) && m.dir.Remove(created) == nil {
			return other
		}
	}
	m.versions[plain] = append(m.versions[plain], created)
	return created
}

// validName is like fs.ValidPath, but accepts names that are not UTF-8.
func validName(name string) bool { return filepath.IsLocal(name) && path.Clean(name) == name }

func create(content io.Reader, header *tar.Header, dir *os.Root, name string) error {
	if header.Typeflag == tar.TypeSymlink && StaysInside(name, header.Linkname) {
		return dir.Symlink(header.Linkname, name)
	}
	if header.Typeflag != tar.TypeReg {
		return fmt.Errorf("%w: neither a file nor a link within the directory", ErrInvalid)
	}
	f, err := dir.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600|fs.FileMode(header.Mode)&0o155)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	return errors.Join(err, f.Close())
}
