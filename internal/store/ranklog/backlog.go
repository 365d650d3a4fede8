package ranklog

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
)

// memorySegments is how many of the newest segments a backlog keeps in memory: 8 MiB.
const memorySegments = 32

// backlog is the queue of segments that are not fully uploaded. The Writer's mutex guards it.
//
// The first segment is the one being uploaded, so it is never moved or dropped. The last one is still growing.
// A dropped segment leaves a hole in the numbers, which readers report.
type backlog struct {
	segments []*segment
	// limit is the most segments that it holds.
	limit int
	// dir takes the segments that do not fit in memory. If it is empty or not writable, they are dropped.
	dir   string
	files int
}

// segment has its content in data, or else in file.
type segment struct {
	number          int
	bytes, uploaded int
	data            []byte
	file            string
}

func (s *segment) content() ([]byte, error) {
	if s.file == "" {
		return s.data, nil
	}
	return os.ReadFile(s.file)
}

func (b *backlog) append(record []byte) {
	last := b.segments[len(b.segments)-1]
	// A segment stays below segmentBytes, so that its end is not the position of the next one.
	if last.bytes+len(record) >= segmentBytes {
		last = &segment{number: last.number + 1}
		b.segments = append(b.segments, last)
		b.shrink()
	}
	last.data = append(last.data, record...)
	last.bytes = len(last.data)
}

// shrink restores the limits after a segment was added.
func (b *backlog) shrink() {
	if len(b.segments) > b.limit {
		b.remove(1)
	}
	i := len(b.segments) - memorySegments
	if i > 0 && !b.spill(b.segments[i]) {
		b.remove(i)
	}
}

// spill moves a segment from memory to disk, and reports whether it is there.
func (b *backlog) spill(s *segment) bool {
	if s.file != "" {
		return true
	}
	if b.dir == "" || os.MkdirAll(b.dir, 0o700) != nil {
		return false
	}
	b.files++
	s.file = filepath.Join(b.dir, strconv.Itoa(b.files))
	err := os.WriteFile(s.file, s.data, 0o600)
	s.data = nil
	return err == nil
}

func (b *backlog) remove(i int) {
	if file := b.segments[i].file; file != "" {
		_ = os.Remove(file) // the directory's owner deletes what remains
	}
	b.segments = slices.Delete(b.segments, i, i+1)
}

// oldestUnsent moves the next segment to upload to the front, and returns a copy of it.
func (b *backlog) oldestUnsent() (segment, bool) {
	first := b.segments[0]
	if first.uploaded == first.bytes && len(b.segments) > 1 && b.segments[1].bytes > 0 {
		b.remove(0)
		first = b.segments[0]
	}
	return *first, first.uploaded < first.bytes
}

// seal ends the first segment at the size that was sent, and reports whether that has added a segment.
// The store may still carry out an abandoned request, which would overwrite a longer version.
func (b *backlog) seal(sent int) bool {
	first := b.segments[0]
	if len(b.segments) > 1 && first.bytes == sent {
		return false
	}
	rest := &segment{number: first.number, bytes: first.bytes - sent, data: slices.Clone(first.data[sent:])}
	first.data = first.data[:sent]
	first.bytes = sent
	b.segments = slices.Insert(b.segments, 1, rest)
	for _, later := range b.segments[1:] {
		later.number++
	}
	return true
}

// end returns the position after the last record.
func (b *backlog) end() int {
	for _, s := range slices.Backward(b.segments) {
		if s.bytes > 0 {
			return s.number*segmentBytes + s.bytes
		}
	}
	return 0
}
