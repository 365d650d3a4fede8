package dirtar

import (
	"archive/tar"
	"cmp"
	"fmt"
	"path"
	"path/filepath"
	"strings"
)

// memberMerger merges the files that one member wrote in one attempt into a directory.
type memberMerger[C any] struct {
	dir    destination[C]
	suffix string
	links  pendingLinks
	// versions maps a file's plain name to the suffixed names under which the member's versions of it were stored.
	versions map[string][]string

	// folder is the most recently created folder of the archive, and merged is its name after the merge.
	folder, mergedFolder string
}

// add merges an entry of an archive. If the name exists with different content, the new entry is kept beside it, with
// the member's suffix appended to its name.
func (m *memberMerger[C]) add(header *tar.Header, content C) error {
	if header.Typeflag == tar.TypeSymlink && validName(header.Name) && StaysInside(header.Name, header.Linkname) {
		m.links.targets[header.Name] = header.Linkname
	} else if err := m.create(header, content); err != nil {
		return fmt.Errorf("unpack %q: %w", header.Name, err)
	}
	return nil
}

func (m *memberMerger[C]) create(header *tar.Header, content C) error {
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
	freeName := firstUsableName(plainName, m.suffix, func(name string) bool { return !m.dir.exists(name) })
	isSafeLink := header.Typeflag == tar.TypeSymlink && StaysInside(freeName, header.Linkname)
	if header.Typeflag != tar.TypeReg && !isSafeLink {
		return errEntryType
	}
	if err := m.dir.create(freeName, header, content); err != nil {
		return err
	}
	m.links.record(header.Name, m.keepUnlessEqual(plainName, freeName))
	return nil
}

// makeFolder creates a folder of the archive and its parents, and returns its merged name, which never passes through a link.
func (m *memberMerger[C]) makeFolder(name string) (string, error) {
	if name == m.folder {
		return m.mergedFolder, nil
	}
	merged := "."
	for part := range strings.SplitSeq(name, "/") {
		merged = firstUsableName(path.Join(merged, part), m.suffix, func(name string) bool { return !m.dir.blocksFolder(name) })
	}
	if err := m.dir.mkdirAll(merged); err != nil {
		return "", err
	}
	m.folder = name
	m.mergedFolder = merged
	return merged, nil
}

// keepUnlessEqual deletes the new version of a file if the plain name, or a later attempt of
// the same member, has that content. It returns the name under which the content remains.
func (m *memberMerger[C]) keepUnlessEqual(plain, created string) string {
	if created == plain {
		return created
	}
	for _, other := range append([]string{plain}, m.versions[plain]...) {
		if m.dir.sameContent(other, created) && m.dir.remove(created) == nil {
			return other
		}
	}
	m.versions[plain] = append(m.versions[plain], created)
	return created
}

// finish creates the member's symbolic links.
func (m *memberMerger[C]) finish() (err error) {
	var noContent C
	m.links.flush(func(name, target string) {
		err = cmp.Or(err, m.create(&tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: target}, noContent))
	})
	return err
}

// validName is like fs.ValidPath, but accepts names that are not UTF-8.
func validName(name string) bool { return filepath.IsLocal(name) && path.Clean(name) == name }
