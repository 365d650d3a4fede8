package dirtar

import (
	"archive/tar"
	"cmp"
	"fmt"
	"slices"

	"github.com/gangd/gangd/internal/gang"
)

// destination is a directory into which parts are merged: one on disk, an Index or an Archive. C is the type of a
// file's content. Names never pass through a link.
type destination[C any] interface {
	exists(name string) bool
	// blocksFolder reports whether name exists, and is not a folder.
	blocksFolder(name string) bool
	mkdirAll(name string) error
	// create adds a regular file or a link to an existing folder.
	create(name string, header *tar.Header, content C) error
	// sameContent reports whether an existing entry equals the one that has just been created.
	sameContent(existing, created string) bool
	remove(name string) error
	// within calls do with a folder as the destination.
	within(folder string, do func(destination[C]) error) error
}

// partReader calls add for each entry of a part.
type partReader[C any] func(part gang.OutputPart, add func(*tar.Header, C) error) error

// merge adds the parts of a gang's output to dir, in order. The first version of a file gets the plain name, and each
// different version gets the suffix of its part.
func merge[C any](dir destination[C], parts []gang.OutputPart, read partReader[C]) error {
	type place struct {
		member int
		folder string
	}
	versions := make(map[place]map[string][]string)
	for len(parts) > 0 {
		first := parts[0]
		n := slices.IndexFunc(parts, func(p gang.OutputPart) bool {
			return p.Member != first.Member || p.Suffix != first.Suffix || p.Folder != first.Folder
		})
		if n < 0 {
			n = len(parts)
		}
		at := place{first.Member, first.Folder}
		if versions[at] == nil {
			versions[at] = make(map[string][]string)
		}
		if err := mergeMember(dir, parts[:n], versions[at], read); err != nil {
			return fmt.Errorf("output of member %d: %w", first.Member, err)
		}
		parts = parts[n:]
	}
	return nil
}

// mergeMember adds the parts that share a member, suffix and folder. They are merged together, because links in one
// part may point into another.
func mergeMember[C any](dir destination[C], parts []gang.OutputPart, versions map[string][]string, read partReader[C]) error {
	suffix := cmp.Or(parts[0].Suffix, gang.MemberSuffix(parts[0].Member))
	folder := firstUsableName(cmp.Or(parts[0].Folder, "."), suffix, func(name string) bool { return !dir.blocksFolder(name) })
	if err := dir.mkdirAll(folder); err != nil {
		return err
	}
	return dir.within(folder, func(into destination[C]) error {
		m := &memberMerger[C]{dir: into, suffix: suffix, links: newPendingLinks(), versions: versions}
		for _, part := range parts {
			if err := read(part, m.add); err != nil {
				return err
			}
		}
		return m.finish()
	})
}
