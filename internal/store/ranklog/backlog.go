package ranklog

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
)

// memorySegments is how many of the newest segments a backlog keeps in memory: 8 MiB.
const memorySegments = 32

// backlog is the queue of segments that the store does not have as whole objects. The Writer's mutex guards it.
//
// The first segment is the one being uploaded, so it is never dropped. Only the last one can still grow.
// A dropped segment leaves a hole in the numbers, which readers report.
type backlog struct {
	firstRank int
	segments  []*segment
	// limit is the maximum number of segments.
	limit int
	// end is the position after the last record.
	end int
	// dir, if set, holds a copy of each segment, named as in the store. A segment that has no copy is dropped if it
	// does not fit in memory.
	dir string
}

// segment is one segment of a backlog. Its content is in data, in file, or in both.
type segment struct {
	number int
	bytes  int
	// sealed is set once the segment accepts no more records.
	sealed bool
	data   []byte

	// file is the segment's copy on disk, and savedBytes is how many bytes it holds. After a write error, there is no
	// file and unsavable is set.
	file       string
	savedBytes int
	unsavable  bool

	// pieceOffsets holds the offsets of the pieces that may exist in the store. sentBytes is the number of bytes that
	// they cover.
	pieceOffsets []int
	sentBytes    int
}

func (s *segment) content() ([]byte, error) {
	if s.data != nil {
		return s.data, nil
	}
	return os.ReadFile(s.file)
}

// last returns the newest segment, or nil if the backlog is empty.
func (b *backlog) last() *segment {
	if len(b.segments) == 0 {
		return nil
	}
	return b.segments[len(b.segments)-1]
}

// append adds a record, which is the concatenation of its arguments.
func (b *backlog) append(header, text []byte, terminator string) {
	length := len(header) + len(text) + len(terminator)
	s := b.last()
	switch {
	case s == nil || s.sealed:
		s = b.startSegment(0)
	case s.bytes+length >= segmentBytes: // never fill a segment completely, because its end position must differ from the next segment's start
		b.seal()
		s = b.startSegment(segmentBytes) // preallocate, because it will probably fill up too
	}
	s.data = append(s.data, header...)
	s.data = append(s.data, text...)
	s.data = append(s.data, terminator...)
	s.bytes = len(s.data)
	b.end = s.number*segmentBytes + s.bytes
}

func (b *backlog) startSegment(capacity int) *segment {
	s := &segment{number: (b.end + segmentBytes - 1) / segmentBytes, data: make([]byte, 0, capacity)}
	b.segments = append(b.segments, s)
	b.shrink()
	return s
}

// seal closes the last segment to further records.
func (b *backlog) seal() {
	if s := b.last(); s != nil {
		b.save()
		s.sealed = true
	}
}

// shrink enforces the limits on segments and memory after a segment was added.
func (b *backlog) shrink() {
	if len(b.segments) > b.limit {
		b.remove(1)
	}
	i := len(b.segments) - memorySegments
	switch {
	case i <= 0:
	case b.segments[i].file == "":
		b.remove(i)
	default:
		b.segments[i].data = nil
	}
}

// save brings the file of the last segment up to date.
func (b *backlog) save() {
	s := b.last()
	if s == nil || s.savedBytes == s.bytes || s.unsavable || b.dir == "" {
		return
	}
	s.file = filepath.Join(b.dir, segmentKey("", b.firstRank, s.number))
	if appendFile(s.file, s.data[s.savedBytes:]) != nil {
		s.removeFile()
		s.unsavable = true
		return
	}
	s.savedBytes = s.bytes
}

func appendFile(name string, data []byte) error {
	file, err := os.OpenFile(name, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(data)
	return errors.Join(err, file.Close())
}

func (s *segment) removeFile() {
	if s.file != "" {
		_ = os.Remove(s.file) // on failure, the caller of SaveTo deletes the file with its directory
		s.file = ""
	}
}

func (b *backlog) remove(i int) {
	b.segments[i].removeFile()
	b.segments = slices.Delete(b.segments, i, i+1)
}
