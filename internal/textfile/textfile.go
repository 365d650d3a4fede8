// Package textfile converts text, as editors and spreadsheets save it, to UTF-8 with LF line ends.
package textfile

import (
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// NewReader decodes text according to its byte-order mark, drops the mark, and converts CRLF and CR to LF. Text
// without a mark is assumed to be UTF-8. Invalid bytes pass through, so that the caller can report their position.
func NewReader(r io.Reader) io.Reader {
	return transform.NewReader(r, newDecoder())
}

// Normalize is like NewReader, but converts text in memory. The result can be shorter than src, so check size limits first.
func Normalize(src []byte) []byte {
	out, _, _ := transform.Bytes(newDecoder(), src) // neither conversion can fail
	return out
}

func newDecoder() transform.Transformer {
	return transform.Chain(unicode.BOMOverride(transform.Nop), new(lineEnds))
}

// IndexInvalid returns the offset of the first byte that is not UTF-8 text, or -1.
// NUL is not text, which also rules out UTF-16 without a byte-order mark.
func IndexInvalid(src []byte) int {
	for i := 0; i < len(src); {
		r, size := utf8.DecodeRune(src[i:])
		if r == 0 || r == utf8.RuneError && size == 1 {
			return i
		}
		i += size
	}
	return -1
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
			dst[written] = c
			if c == '\r' {
				dst[written] = '\n'
			}
			written++
		}
		l.afterCR = c == '\r'
	}
	return written, len(src), nil
}
