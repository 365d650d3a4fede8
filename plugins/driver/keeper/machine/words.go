package machine

import (
	"strings"
	"unicode/utf8"
)

// Limits of what is told in words, in bytes.
const (
	// MaxMessageBytes is for a sentence.
	MaxMessageBytes = 4 << 10
	// MaxNameBytes is for a name that a runner chose, as of a stage or a model.
	MaxNameBytes = 256
)

// cutMark ends a text that was cut.
const cutMark = " [cut]"

// Clip makes a text of at most n bytes, which must be more than cutMark has, of
// any that came from outside: what a rank wrote, or an error that quotes a path.
// It is always UTF-8: proto3 marshals nothing else, and a report that cannot be
// sent would end each stream to gangd on which it is told again.
func Clip(s string, n int) string {
	s = strings.ToValidUTF8(s, string(utf8.RuneError))
	if len(s) <= n {
		return s
	}
	end := n - len(cutMark)
	for !utf8.RuneStart(s[end]) {
		end--
	}
	return s[:end] + cutMark
}
