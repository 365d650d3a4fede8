package mask

import (
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf16"
)

// separator matches the places at which the printed form of a secret may differ from its value. One is a line break,
// after which a logger repeats its prefix. The other is a reference such as ${RANK}, which the keeper replaces.
var separator = regexp.MustCompile(`[\r\n]|\$+\{[^{}]*\}`)

var (
	// inSingleQuotes escapes as Python's repr does. inDoubleQuotes escapes as JSON and Go's %q do.
	inSingleQuotes = strings.NewReplacer(`\`, `\\`, "\n", `\n`, "\r", `\r`, "\t", `\t`, `'`, `\'`)
	inDoubleQuotes = strings.NewReplacer(`\`, `\\`, "\n", `\n`, "\r", `\r`, "\t", `\t`, `"`, `\"`)
	// inShellQuotes escapes as `set -x` does.
	inShellQuotes = strings.NewReplacer(`'`, `'\''`)
)

// forms returns the texts that would reveal a value. The list may have duplicates, and most values have only one form.
func forms(value string) []string {
	value = strings.TrimSpace(value)
	if len(value) < MinBytes {
		return nil
	}
	unix := strings.ReplaceAll(value, "\r\n", "\n")
	query := url.QueryEscape(value)
	percent := strings.ReplaceAll(query, "+", "%20")
	texts := []string{
		value,
		unix,
		strings.ReplaceAll(unix, "\n", "\r\n"),
		inSingleQuotes.Replace(value),
		strings.ReplaceAll(inSingleQuotes.Replace(value), `\'`, `'`), // repr, if it chooses double quotes
		inDoubleQuotes.Replace(value),
		asciiJSON(inDoubleQuotes.Replace(value)),
		inShellQuotes.Replace(value),
		query,
		percent,
		strings.ReplaceAll(percent, "%2F", "/"), // Python's urllib.parse.quote
	}
	for _, part := range separator.Split(value, -1) {
		texts = append(texts, strings.TrimSpace(part))
	}
	return texts
}

// asciiJSON escapes all but printable ASCII, as Python's json module does.
func asciiJSON(text string) string {
	var out strings.Builder
	for _, unit := range utf16.Encode([]rune(text)) {
		if unit < ' ' || unit >= unicode.MaxASCII {
			fmt.Fprintf(&out, `\u%04x`, unit)
		} else {
			out.WriteByte(byte(unit))
		}
	}
	return out.String()
}
