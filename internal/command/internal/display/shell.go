package display

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
)

// plainWord matches a word that neither bash nor zsh interprets.
var plainWord = regexp.MustCompile(`^[\pL\pN_@%+:,./-][\pL\pN_@%+:,./=-]*$`)

// ShellWords formats a command and its arguments as one line that can be pasted into a shell.
func ShellWords(words []string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = shellQuote(word)
	}
	return strings.Join(quoted, " ")
}

func shellQuote(word string) string {
	if plainWord.MatchString(word) {
		return word
	}
	if !strings.ContainsFunc(word, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
	var escaped strings.Builder
	for _, r := range word {
		switch {
		case r == '\n':
			escaped.WriteString(`\n`)
		case r == '\'' || r == '\\':
			escaped.WriteString(`\` + string(r))
		case unicode.IsPrint(r):
			escaped.WriteRune(r)
		default:
			for _, b := range []byte(string(r)) {
				fmt.Fprintf(&escaped, `\x%02x`, b)
			}
		}
	}
	return "$'" + escaped.String() + "'"
}
