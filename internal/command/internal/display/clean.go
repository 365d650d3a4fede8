package display

import (
	"regexp"
	"strings"

	"github.com/gangd/gangd/internal/safetext"
)

// HangingIndent indents all but the first line of a message, so that they cannot be mistaken for separate messages.
func HangingIndent(message string) string {
	if strings.Count(message, "\n") == strings.Count(message, "\n ") {
		return message
	}
	return strings.ReplaceAll(message, "\n", "\n  ")
}

// colorSequences matches the escape sequences, such as colors, that runners print when they expect a terminal.
var colorSequences = regexp.MustCompile(`\x1b\[[0-9;]*[A-Za-z]`)

// StripColors removes the escape sequences with which programs color their output.
func StripColors(s string) string { return colorSequences.ReplaceAllString(s, "") }

// Clean turns untrusted text into a single line, so that it cannot be mistaken for another row or message.
func Clean(s string) string {
	if !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' }) { // a table can have a million cells
		return s
	}
	return safetext.Line(CleanLines(s))
}

// CleanLines removes colors and carriage returns, and escapes other control characters except newlines.
func CleanLines(s string) string {
	return safetext.Escape(strings.ReplaceAll(StripColors(s), "\r", ""))
}

// Ellipsis truncates s to width runes, and marks the cut with "...". A width of 0 means no limit.
func Ellipsis(s string, width int) string {
	r := []rune(s)
	if width <= 0 || len(r) <= width {
		return s
	}
	if width <= 3 {
		return string(r[:width])
	}
	return string(r[:width-3]) + "..."
}
