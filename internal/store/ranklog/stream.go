package ranklog

import (
	"bytes"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/mailbox"
)

// cursorUp ends each update of a nested progress bar, and a newline begins the next one.
const cursorUp = "\x1b[A"

// stream splits output into lines. As on a terminal, text after a carriage return replaces the line,
// so the log gets only the last state of a progress bar. The Writer's mutex guards it.
type stream struct {
	log  *Writer
	rank int
	kind gang.LogKind

	line []byte
	// returned is set if the next text replaces line.
	returned bool
	// began and changed are when line got its first and its latest text.
	began, changed time.Time
}

// Write implements io.Writer.
func (s *stream) Write(p []byte) (int, error) {
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	for rest := p; len(rest) > 0; {
		i := bytes.IndexAny(rest, "\r\n")
		if i < 0 {
			s.extend(rest)
			break
		}
		s.extend(rest[:i])
		if rest[i] == '\r' {
			s.returned = true
		} else {
			s.newline()
		}
		rest = rest[i+1:]
	}
	mailbox.Notify(s.log.changed)
	return len(p), nil
}

func (s *stream) extend(text []byte) {
	if len(text) == 0 {
		return
	}
	s.changed = time.Now()
	if len(s.line) == 0 {
		s.began = s.changed
	}
	if s.returned {
		s.line = s.line[:0]
		s.returned = false
	}
	s.line = append(s.line, text...)
	for len(s.line) > maxTextBytes {
		s.emit(len(wholeRunes(s.line[:maxTextBytes])), true)
	}
}

func (s *stream) newline() {
	s.line, s.returned = bytes.CutSuffix(s.line, []byte(cursorUp))
	if !s.returned {
		s.emit(len(s.line), false)
	}
}

// emit moves the first n bytes of the line to the log.
func (s *stream) emit(n int, partial bool) {
	s.log.add(s.rank, s.kind, s.line[:n], partial)
	s.line = slices.Delete(s.line, 0, n)
}

// wholeRunes removes an incomplete character from the end of text.
func wholeRunes(text []byte) []byte {
	for i := max(0, len(text)-utf8.UTFMax+1); i < len(text); i++ {
		if !utf8.FullRune(text[i:]) {
			return text[:i]
		}
	}
	return text
}

// Close implements io.Closer. It records an unterminated last line.
func (s *stream) Close() error {
	w := s.log
	w.mu.Lock()
	defer w.mu.Unlock()
	i := slices.Index(w.streams, s)
	if i < 0 {
		return nil
	}
	if len(s.line) > 0 {
		s.emit(len(s.line), !s.returned)
		mailbox.Notify(w.changed)
	}
	w.streams = slices.Delete(w.streams, i, i+1)
	w.completeIfUnused()
	return nil
}
