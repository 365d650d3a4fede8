package display

import (
	"regexp"
	"strings"

	"github.com/gangd/gangd/internal/safetext"
)

// HangingIndent keeps the later lines of a message from passing for messages of their own.
func HangingIndent(message string) string {
	if strings.Count(message, "\n") == strings.Count(message, "\n ") {
		return message
	}
	return strings.ReplaceAll(message, "\n", "\n  ")
}

// colorSequences is what runners' messages carry when they expect a terminal.
var colorSequences = regexp.MustCompile(`\x1b\[[0-9;]*[A-Za-z]`)

// Clean makes one line of untrusted text, so that it cannot pass for a row or a message.
func Clean(s string) string { return safetext.Line(CleanLines(s)) }

// CleanLines drops colours and carriage returns, and escapes other controls except newlines.
func CleanLines(s string) string {
	return safetext.Escape(strings.ReplaceAll(colorSequences.ReplaceAllString(s, ""), "\r", ""))
}

// Ellipsis cuts a text that is longer than width; a width of 0 has no end.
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
