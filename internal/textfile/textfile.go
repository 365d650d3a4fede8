// Package textfile converts text, as editors and spreadsheets save it, to UTF-8 with LF line ends.
package textfile

import (
	"bufio"
	"bytes"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

const byteOrderMark = "\ufeff"

// NewReader decodes UTF-16, drops a byte-order mark, and converts CRLF and CR to LF.
// Invalid UTF-8 passes through, so that the caller can report its position.
func NewReader(r io.Reader) io.Reader {
	in := bufio.NewReader(r)
	head, _ := in.Peek(4) // the next Read repeats a persistent error
	r = in
	if order, ok := utf16Order(head); ok {
		r = unicode.UTF16(order, unicode.UseBOM).NewDecoder().Reader(in)
	} else if bytes.HasPrefix(head, []byte(byteOrderMark)) {
		_, _ = in.Discard(len(byteOrderMark))
	}
	return transform.NewReader(r, new(lineEnds))
}

// Normalize is NewReader for text in memory. The result can be shorter than src,
// so check size limits first.
func Normalize(src []byte) []byte {
	if _, wide := utf16Order(src); !wide && bytes.IndexByte(src, '\r') < 0 {
		return bytes.TrimPrefix(src, []byte(byteOrderMark))
	}
	out, _ := io.ReadAll(NewReader(bytes.NewReader(src))) // neither conversion can fail
	return out
}

// IndexInvalid returns the offset of the first byte that is not valid UTF-8, or -1.
func IndexInvalid(src []byte) int {
	for i := 0; i < len(src); {
		r, size := utf8.DecodeRune(src[i:])
		if r == utf8.RuneError && size == 1 {
			return i
		}
		i += size
	}
	return -1
}

// utf16Order recognizes UTF-16 by its byte-order mark, or by two leading Latin characters.
func utf16Order(b []byte) (unicode.Endianness, bool) {
	switch {
	case bytes.HasPrefix(b, []byte{0xff, 0xfe}), len(b) >= 4 && b[0] != 0 && b[1] == 0 && b[2] != 0 && b[3] == 0:
		return unicode.LittleEndian, true
	case bytes.HasPrefix(b, []byte{0xfe, 0xff}), len(b) >= 4 && b[0] == 0 && b[1] != 0 && b[2] == 0 && b[3] != 0:
		return unicode.BigEndian, true
	}
	return unicode.BigEndian, false
}

// lineEnds is a transform.Transformer that converts CRLF and CR to LF.
type lineEnds struct{ afterCR bool }

func (l *lineEnds) Reset() { l.afterCR = false }

func (l *lineEnds) Transform(dst, src []byte, _ bool) (written, read int, err error) {
	for i, c := range src {
		if written == len(dst) {
			return written, i, transform.ErrShortDst
		}
		if c != '\n' || !l.afterCR {
			if dst[written] = c; c == '\r' {
				dst[written] = '\n'
			}
			written++
		}
		l.afterCR = c == '\r'
	}
	return written, len(src), nil
}
