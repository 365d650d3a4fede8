package project

import (
	"crypto/sha256"
	"fmt"
	"hash"
	"io"
	"os"

	"github.com/gangd/gangd/internal/gang"
)

// partBytes is small enough that several parts can be uploaded concurrently.
const partBytes = gang.MaxFileBytes / 4

// spool keeps a compressed segment in a temporary file, and cuts it into parts.
// The file has no name, so it disappears even if the command is killed.
type spool struct {
	file  *os.File
	parts []Part
	// The current part is at [start, end) in the file.
	start, end int64
	hash       hash.Hash
}

func newSpool() (*spool, error) {
	file, err := os.CreateTemp("", "gangd-project-")
	if err != nil {
		return nil, spoolError(err)
	}
	if err := os.Remove(file.Name()); err != nil {
		file.Close()
		return nil, spoolError(err)
	}
	return &spool{file: file, hash: sha256.New()}, nil
}

func spoolError(err error) error {
	return fmt.Errorf("%w; set TMPDIR to a directory with space for the packed project", err)
}

// Write implements io.Writer.
func (s *spool) Write(data []byte) (int, error) {
	if n, err := s.file.Write(data); err != nil {
		return n, spoolError(err)
	}
	for rest := data; len(rest) > 0; {
		if s.end-s.start == partBytes {
			s.cut()
		}
		n := min(int64(len(rest)), s.start+partBytes-s.end)
		s.hash.Write(rest[:n])
		s.end += n
		rest = rest[n:]
	}
	return len(data), nil
}

// cut ends the current part, and starts the next one.
func (s *spool) cut() {
	size := s.end - s.start
	s.parts = append(s.parts, Part{
		ID:      fmt.Sprintf("sha256:%x", s.hash.Sum(nil)),
		Bytes:   size,
		Content: io.NewSectionReader(s.file, s.start, size),
	})
	s.start = s.end
	s.hash.Reset()
}

// finish returns the parts of everything that was written.
func (s *spool) finish() []Part {
	s.cut()
	return s.parts
}

func (s *spool) close() { _ = s.file.Close() }
