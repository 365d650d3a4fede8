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
	"sync"
)

var copyBuffers = sync.Pool{New: func() any { return new([copyBytes]byte) }}

// read merges an archive. If an entry exists with different content,
// the new one is kept beside it, with the member's suffix appended to its name.
func (m *memberMerger) read(r io.Reader) error {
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

func (m *memberMerger) unpackEntry(content io.Reader, header *tar.Header) error {
	name := strings.TrimSuffix(header.Name, "/")
	if !validName(name) {
		return fmt.Errorf("%w: path must be relative and clean", ErrInvalid)
	}
	if header.Typeflag == tar.TypeDir {
		merged, err := m.makeFolder(name)
		m.links.record(name, merged)
		return err
	}
	parent, err := m.makeFolder(path.Dir(name))
	if err != nil {
		return err
	}
	plainName := path.Join(parent, path.Base(name))
	folder, base, err := m.lastFolder.locate(m.dir, plainName)
	if err != nil {
		return err
	}
	base = firstUsableName(base, m.suffix, func(base string) bool {
		_, err := folder.Lstat(base)
		return err != nil
	})
	freeName := path.Join(parent, base)
	if header.Typeflag == tar.TypeReg {
		err = createEntry(content, header, folder, base)
	} else {
		err = createEntry(content, header, m.dir, freeName) // use the root, because a link's target may be outside its own folder
	}
	if err != nil {
		return err
	}
	m.links.record(header.Name, m.keepUnlessEqual(plainName, freeName))
	return nil
}

// makeFolder creates a folder of the archive and its parents, and returns its merged name, which never passes through a link.
func (m *memberMerger) makeFolder(name string) (string, error) {
	if name == m.folder {
		return m.mergedFolder, nil
	}
	merged := "."
	for part := range strings.SplitSeq(name, "/") {
		merged = firstUsableName(path.Join(merged, part), m.suffix, func(name string) bool {
			info, err := m.dir.Lstat(name)
			return err != nil || info.IsDir()
		})
	}
	if err := m.dir.MkdirAll(merged, 0o755); err != nil {
		return "", err
	}
	m.folder = name
	m.mergedFolder = merged
	return merged, nil
}

// keepUnlessEqual deletes the new version of a file if the plain name, or a later attempt of
// the same member, has that content. It returns the name under which the content remains.
func (m *memberMerger) keepUnlessEqual(plain, created string) string {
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

func createEntry(content io.Reader, header *tar.Header, dir *os.Root, name string) error {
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
	buffer := copyBuffers.Get().(*[copyBytes]byte)
	defer copyBuffers.Put(buffer)
	_, err = io.CopyBuffer(struct{ io.Writer }{f}, content, buffer[:]) // hide the file's ReadFrom method, which would ignore the buffer
	return errors.Join(err, f.Close())
}
