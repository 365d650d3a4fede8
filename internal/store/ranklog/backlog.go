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
	// limit is the most segments that it holds.
	limit int
	// end is the position after the last record.
	end int
	// dir has a copy of each segment, named as in the store. Without a copy, what does not fit in memory is dropped.
	dir string
}

// segment has its content in data, in file, or in both.
type segment struct {
	number int
	bytes  int
	// sealed is set once it takes no more records.
	sealed bool
	data   []byte

	// file has the first saved bytes. After an error, there is no file and unsavable is set.
	file      string
	saved     int
	unsavable bool

	// pieces are the offsets of the pieces that may exist in the store. They cover the first sent bytes.
	pieces []int
	sent   int
}

func (s *segment) content() ([]byte, error) {
	if s.data != nil {
		return s.data, nil
	}
	return os.ReadFile(s.file)
}

// last returns nil if the backlog is empty.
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
	case s.bytes+length >= segmentBytes: // its end must not be the position of the next one
		b.seal()
		s = b.startSegment(segmentBytes) // which will probably fill up too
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

// seal ends the last segment.
func (b *backlog) seal() {
	if s := b.last(); s != nil {
		b.save()
		s.sealed = true
	}
}

// shrink restores the limits after a segment was added.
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
	if s == nil || s.saved == s.bytes || s.unsavable || b.dir == "" {
		return
	}
	s.file = filepath.Join(b.dir, segmentKey("", b.firstRank, s.number))
	if appendFile(s.file, s.data[s.saved:]) != nil {
		s.removeFile()
		s.unsavable = true
		return
	}
	s.saved = s.bytes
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
		_ = os.Remove(s.file) // the directory's owner deletes what remains
		s.file = ""
	}
}

func (b *backlog) remove(i int) {
	b.segments[i].removeFile()
	b.segments = slices.Delete(b.segments, i, i+1)
}
