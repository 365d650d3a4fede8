package execsession

import (
	"bufio"
	"io"
)

// escapeReader implements ssh's escape sequences: at the start of a line, "~." disconnects and "~~" sends "~".
type escapeReader struct {
	in         *bufio.Reader
	escape     byte
	disconnect func()
	midLine    bool
}

func newEscapeReader(in io.Reader, escape byte, disconnect func()) *escapeReader {
	return &escapeReader{in: bufio.NewReader(in), escape: escape, disconnect: disconnect}
}

// Read implements io.Reader.
func (r *escapeReader) Read(p []byte) (n int, _ error) {
	for n < len(p) && (n == 0 || r.in.Buffered() > 0) {
		next, err := r.in.Peek(1)
		if err != nil {
			return n, err
		}
		b := next[0]
		if b == r.escape && !r.midLine {
			if n > 0 { // return the bytes so far, because the next read may block
				break
			}
			switch pair, _ := r.in.Peek(2); string(pair[1:]) {
			case ".":
				r.disconnect()
				return 0, io.EOF
			case string(rune(r.escape)):
				_, _ = r.in.Discard(1)
			}
		}
		_, _ = r.in.Discard(1)
		p[n] = b
		r.midLine = b != '\r' && b != '\n'
		n++
	}
	return n, nil
}
