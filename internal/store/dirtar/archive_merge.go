package dirtar

import (
	"archive/tar"
	"cmp"
	"crypto/sha256"
	"io"
	"path"

	"golang.org/x/sync/semaphore"

	"github.com/gangd/gangd/internal/gang"
)

// mergedEntryBytes estimates the memory that an entry needs, besides its name.
const mergedEntryBytes = 160

func entryBytes(name string) int64 { return int64(mergedEntryBytes + len(name)) }

// AddMerged adds the directory that Merge would write. It reads each part once, except for a file that has the name
// and size of an earlier one but other content. It takes the bytes for the entries' names from memory, which concurrent
// merges share. The error wraps ErrTooManyEntries if those run out.
func (a Archive) AddMerged(parts []gang.OutputPart, memory *semaphore.Weighted, open func(gang.OutputPart) (io.ReadSeekCloser, error)) error {
	m := &archiveMerge{archive: a, entries: make(map[string]mergedEntry), memory: memory, buffer: make([]byte, copyBytes)}
	defer func() { memory.Release(m.memoryBytes) }()
	err := merge(archiveFolder{m, "."}, parts, func(part gang.OutputPart, add func(*tar.Header, storedContent) error) error {
		r, err := open(part)
		if err != nil {
			return err
		}
		defer r.Close()
		return readPart(part, r, func(header *tar.Header, content io.Reader) error {
			offset, err := r.Seek(0, io.SeekCurrent)
			if err != nil {
				return err
			}
			if err := add(header, storedContent{content, r, offset}); err != nil {
				return err
			}
			return m.flush()
		})
	})
	if err != nil {
		return err
	}
	return m.flush()
}

// storedContent is the content of a file within a part.
type storedContent struct {
	// unread yields the content once. To read it again, seek part to offset.
	unread io.Reader
	part   io.ReadSeeker
	offset int64
}

// mergedEntry is what a merge must remember of an entry to detect a second copy of it.
type mergedEntry struct {
	typeflag byte
	bytes    int64
	// sum is the SHA-256 of a file's content, or of a link's target.
	sum [sha256.Size]byte
}

// archiveMerge is the state of a merge into an Archive.
//
// A merge creates an entry, and removes it again if it equals an earlier one. A stream cannot take anything back, so
// the newest entry stays pending until the merge has moved on. All other entries are in the archive, and have a sum.
type archiveMerge struct {
	archive     Archive
	entries     map[string]mergedEntry
	memory      *semaphore.Weighted
	memoryBytes int64 // taken from memory
	pending     *pendingEntry
	buffer      []byte
	// readErr is the error of a comparison, which the next flush returns.
	readErr error
}

type pendingEntry struct {
	header  tar.Header
	content storedContent
	// compared is true once a comparison has read the content, and has stored its sum.
	compared bool
}

// add writes the pending entry, and makes header the pending one.
func (m *archiveMerge) add(header tar.Header, content storedContent) error {
	if err := m.flush(); err != nil {
		return err
	}
	if !m.memory.TryAcquire(entryBytes(header.Name)) {
		return ErrTooManyEntries
	}
	m.memoryBytes += entryBytes(header.Name)
	m.entries[header.Name] = mergedEntry{header.Typeflag, header.Size, sha256.Sum256([]byte(header.Linkname))}
	m.pending = &pendingEntry{header: header, content: content}
	return nil
}

// flush writes the pending entry, if there is one.
func (m *archiveMerge) flush() error {
	p := m.pending
	if p == nil || m.readErr != nil {
		return m.readErr
	}
	m.pending = nil
	return m.archive.Add(p.header, func(w io.Writer) error {
		if !p.compared {
			return m.read(p, w)
		}
		if _, err := p.content.part.Seek(p.content.offset, io.SeekStart); err != nil {
			return err
		}
		_, err := io.CopyN(w, p.content.part, p.header.Size)
		return err
	})
}

// read copies a file's unread content to w, and stores its sum.
func (m *archiveMerge) read(p *pendingEntry, w io.Writer) error {
	sum := sha256.New()
	_, err := io.CopyBuffer(io.MultiWriter(w, sum), p.content.unread, m.buffer)
	m.entries[p.header.Name] = mergedEntry{tar.TypeReg, p.header.Size, [sha256.Size]byte(sum.Sum(nil))}
	return err
}

// equalsPending reports whether an entry of the archive has the content of the pending one.
func (m *archiveMerge) equalsPending(name string) bool {
	p := m.pending
	existing := m.entries[name]
	if existing.typeflag != p.header.Typeflag || existing.bytes != p.header.Size {
		return false
	}
	if p.header.Typeflag == tar.TypeReg && !p.compared {
		p.compared = true
		m.readErr = cmp.Or(m.readErr, m.read(p, io.Discard))
	}
	return existing == m.entries[p.header.Name]
}

// archiveFolder is a destination in an Archive.
type archiveFolder struct {
	*archiveMerge
	name string
}

func (f archiveFolder) exists(name string) bool {
	_, found := f.entries[path.Join(f.name, name)]
	return found
}

func (f archiveFolder) blocksFolder(name string) bool {
	entry, found := f.entries[path.Join(f.name, name)]
	return found && entry.typeflag != tar.TypeDir
}

func (f archiveFolder) mkdirAll(name string) error {
	if f.exists(name) {
		return nil
	}
	if name != "." {
		if err := f.mkdirAll(path.Dir(name)); err != nil {
			return err
		}
	}
	return f.create(name, &tar.Header{Typeflag: tar.TypeDir}, storedContent{})
}

func (f archiveFolder) create(name string, header *tar.Header, content storedContent) error {
	return f.add(unpackedHeader(path.Join(f.name, name), header), content)
}

func (f archiveFolder) sameContent(existing, _ string) bool {
	return f.equalsPending(path.Join(f.name, existing))
}

// remove drops the pending entry, which is the only one that a merge removes.
func (f archiveFolder) remove(string) error {
	name := f.pending.header.Name
	delete(f.entries, name)
	f.memory.Release(entryBytes(name))
	f.memoryBytes -= entryBytes(name)
	f.pending = nil
	return nil
}

func (f archiveFolder) within(folder string, do func(destination[storedContent]) error) error {
	return do(archiveFolder{f.archiveMerge, path.Join(f.name, folder)})
}
