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
	// carriageReturn is set if the next text replaces line.
	carriageReturn bool
	// started and changed are when line received its first and its latest text.
	started, changed time.Time
	// now is the time of the current write, and header is the record header for that write.
	now    time.Time
	header []byte
}

// Write implements io.Writer.
func (s *stream) Write(p []byte) (int, error) {
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	s.readClock()
	hasControls := bytes.IndexByte(p, '\r') >= 0 || bytes.Contains(p, []byte(cursorUp))
	for line := range bytes.Lines(p) {
		text, ended := bytes.CutSuffix(line, []byte(lineEnd))
		if ended && !hasControls && len(s.line) == 0 && len(text) <= maxTextBytes { // the usual case, without a copy
			s.log.backlog.append(s.header, text, lineEnd)
			continue
		}
		s.overwrite(text)
		if ended {
			s.newline()
		}
	}
	s.log.backlog.save()
	mailbox.Notify(s.log.changed)
	return len(p), nil
}

func (s *stream) readClock() {
	s.now = time.Now()
	s.header = appendHeader(s.header[:0], s.now, s.rank, s.kind)
}

// overwrite adds text to the current line. The text may contain carriage returns, but no newline.
func (s *stream) overwrite(text []byte) {
	for {
		before, after, found := bytes.Cut(text, []byte("\r"))
		s.extend(before)
		if !found {
			return
		}
		s.carriageReturn = true
		text = after
	}
}

func (s *stream) extend(text []byte) {
	if len(text) == 0 {
		return
	}
	s.changed = s.now
	if len(s.line) == 0 {
		s.started = s.now
	}
	if s.carriageReturn {
		s.line = s.line[:0]
		s.carriageReturn = false
	}
	s.line = append(s.line, text...)
	for len(s.line) > maxTextBytes {
		s.emit(len(wholeRunes(s.line[:maxTextBytes])), partialEnd)
	}
}

func (s *stream) newline() {
	s.line, s.carriageReturn = bytes.CutSuffix(s.line, []byte(cursorUp))
	if !s.carriageReturn {
		s.emit(len(s.line), lineEnd)
	}
}

// emit moves the first n bytes of the line to the log.
func (s *stream) emit(n int, terminator string) {
	s.log.backlog.append(s.header, s.line[:n], terminator)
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
		terminator := partialEnd
		if s.carriageReturn {
			terminator = lineEnd
		}
		s.readClock()
		s.emit(len(s.line), terminator)
		w.backlog.save()
		mailbox.Notify(w.changed)
	}
	w.streams = slices.Delete(w.streams, i, i+1)
	w.completeIfUnused()
	return nil
}
