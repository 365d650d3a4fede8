package machine

import (
	"strings"
	"unicode/utf8"
)

// Limits of the text in reports and task events, in bytes.
const (
	// MaxMessageBytes is the limit for a message.
	MaxMessageBytes = 4 << 10
	// MaxNameBytes is the limit for a name that a runner chose, such as the name of a stage or a model.
	MaxNameBytes = 256
)

// cutMark ends a text that was truncated.
const cutMark = " [cut]"

// Clip truncates external text, such as a rank's output, to n bytes. n must exceed the length of cutMark.
//
// The result is valid UTF-8. proto3 refuses to marshal any other string, and a report that cannot be sent would break
// every stream on which it is replayed.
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
