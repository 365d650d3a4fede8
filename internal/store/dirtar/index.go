package dirtar

import (
	"archive/tar"
	"errors"
	"io"
	"io/fs"
	"path"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// Extent locates a file's content within an object of the blob store.
type Extent struct {
	Object        gang.Artifact
	Offset, Bytes int64
}

// Node is a regular file, a folder or a symbolic link of an Index.
type Node struct {
	// Type is 0, fs.ModeDir or fs.ModeSymlink.
	Type    fs.FileMode
	Target  string
	Content Extent
}

// Index describes a directory whose files are in the blob store. It maps clean relative paths to their nodes, and
// lists every parent folder except ".".
type Index map[string]Node

// Add adds a node, and its parent folders.
func (x Index) Add(name string, node Node) {
	for name != "." {
		_, parentsListed := x[name]
		x[name] = node
		if parentsListed {
			return
		}
		name = path.Dir(name)
		node = Node{Type: fs.ModeDir}
	}
}

// Contents lists the entries of one part.
type Contents []partEntry

type partEntry struct {
	name, target  string
	typeflag      byte
	offset, bytes int64
}

// entryOverheadBytes estimates the memory that an entry needs in Contents and in an Index, besides its paths.
const entryOverheadBytes = 512

func (e partEntry) memoryBytes() int { return entryOverheadBytes + len(e.name) + len(e.target) }

// MemoryBytes estimates the memory that is needed to list and merge a part.
func (c Contents) MemoryBytes() (total int) {
	for _, e := range c {
		total += e.memoryBytes()
	}
	return total
}

// ErrTooManyEntries means that the names of an output do not fit in the memory that is allowed for them.
var ErrTooManyEntries = errors.New("too many entries")

// ContentsKey identifies the contents of a part. The object's key is not enough, because single files with the same
// content share an object.
type ContentsKey struct{ object, file string }

// ContentsKeyOf returns the key of a part's contents.
func ContentsKeyOf(part gang.OutputPart) ContentsKey { return ContentsKey{part.Key, part.File} }

// ReadContents lists the entries of a part whose names start with prefix, up to a MemoryBytes of limit. It seeks past
// the content of files.
func ReadContents(part gang.OutputPart, r io.ReadSeeker, prefix string, limit int) (Contents, error) {
	var contents Contents
	err := readPart(part, r, func(h *tar.Header, _ io.Reader) error {
		if !strings.HasPrefix(h.Name, prefix) {
			return nil
		}
		offset, err := r.Seek(0, io.SeekCurrent)
		entry := partEntry{name: h.Name, target: h.Linkname, typeflag: h.Typeflag, offset: offset, bytes: h.Size}
		limit -= entry.memoryBytes()
		if limit < 0 {
			return ErrTooManyEntries
		}
		contents = append(contents, entry)
		return err
	})
	return contents, err
}

// MergeIndex returns the directory that Merge would write. equal compares two versions of a file that have the same size.
func MergeIndex(parts []gang.OutputPart, contents map[ContentsKey]Contents, equal func(existing, created Extent) bool) (Index, error) {
	index := Index{}
	err := merge(indexFolder{index, ".", equal}, parts, func(part gang.OutputPart, add func(*tar.Header, Extent) error) error {
		for _, e := range contents[ContentsKeyOf(part)] {
			header := &tar.Header{Name: e.name, Linkname: e.target, Typeflag: e.typeflag}
			if err := add(header, Extent{part.Artifact(), e.offset, e.bytes}); err != nil {
				return err
			}
		}
		return nil
	})
	return index, err
}

// indexFolder is a destination in an Index.
type indexFolder struct {
	index Index
	name  string
	equal func(existing, created Extent) bool
}

func (f indexFolder) exists(name string) bool {
	_, found := f.index[path.Join(f.name, name)]
	return found
}

func (f indexFolder) blocksFolder(name string) bool {
	node, found := f.index[path.Join(f.name, name)]
	return found && node.Type != fs.ModeDir
}

func (f indexFolder) mkdirAll(name string) error {
	f.index.Add(path.Join(f.name, name), Node{Type: fs.ModeDir})
	return nil
}

func (f indexFolder) create(name string, header *tar.Header, content Extent) error {
	node := Node{Content: content}
	if header.Typeflag == tar.TypeSymlink {
		node = Node{Type: fs.ModeSymlink, Target: header.Linkname}
	}
	f.index.Add(path.Join(f.name, name), node)
	return nil
}

func (f indexFolder) sameContent(existing, created string) bool {
	a := f.index[path.Join(f.name, existing)]
	b := f.index[path.Join(f.name, created)]
	if a.Type != 0 || b.Type != 0 {
		return a == b
	}
	return a.Content.Bytes == b.Content.Bytes && f.equal(a.Content, b.Content)
}

func (f indexFolder) remove(name string) error {
	delete(f.index, path.Join(f.name, name))
	return nil
}

func (f indexFolder) within(folder string, do func(destination[Extent]) error) error {
	return do(indexFolder{f.index, path.Join(f.name, folder), f.equal})
}
