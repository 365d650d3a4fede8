package safetext

import (
	"regexp"
	"strings"
)

// controlSequence matches the sequences with which programs set colors, erase and move the cursor.
var controlSequence = regexp.MustCompile(`\x1b\[\??[0-9;:]*[A-Za-z]`)

// Colored is like Escape, but keeps the sequences that set colors and styles, and resets them at the end.
// It drops the sequences that erase or move the cursor.
func Colored(s string) string {
	var b strings.Builder
	end := 0
	styled := false
	for _, match := range controlSequence.FindAllStringIndex(s, -1) {
		b.WriteString(Escape(s[end:match[0]]))
		end = match[1]
		sequence := s[match[0]:end]
		if strings.HasSuffix(sequence, "m") && !strings.Contains(sequence, "?") {
			b.WriteString(sequence)
			styled = true
		}
	}
	b.WriteString(Escape(s[end:]))
	if styled {
		b.WriteString("\x1b[0m")
	}
	return b.String()
}
