package moderation

import (
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

var (
	// contraction and elision match what follows the apostrophe in "he'll" and in the French "s'exprime".
	contraction = regexp.MustCompile(`^(?i)(ll|s|re|ve|d|t|m)\b`)
	elision     = regexp.MustCompile(`^(?i)[aeiouéh]\pL{3}`)
	asterisks   = regexp.MustCompile(`\*+`)
	parentheses = regexp.MustCompile(`\([^()]*\)`)
)

// punctuationGap returns the kind of gap that a character makes, given the text around it. The character is not a
// letter or digit.
func punctuationGap(r rune, before, after string) gap {
	previous, _ := utf8.DecodeLastRuneInString(before)
	next, _ := utf8.DecodeRuneInString(after)
	switch {
	case (r == '\n' || r == '\r') && unicode.Is(unicode.Han, previous):
		return clauseGap
	case unicode.IsSpace(r):
		return spaceGap
	case strings.ContainsRune("'’‘`", r) && (contraction.MatchString(after) || strings.ContainsRune("cdjlmnst", unicode.ToLower(previous)) && elision.MatchString(after)):
		return spaceGap
	case inWord(previous) && inWord(next): // between clauses, there would be a space
		return markGap
	case isUnspaced(previous) && (strings.ContainsRune(`!|"`, r) || unicode.In(r, unicode.Ps, unicode.Pe, unicode.Pi, unicode.Pf)):
		return clauseGap
	case r == '.' || r == '!': // these also occur in disguised words, as in g.o.r.e, k!ll and he!!
		if (after == "" || unicode.IsSpace(next)) && (r == '.' || previous != '!') {
			return clauseGap
		}
	case r == '—' || unicode.Is(unicode.Terminal_Punctuation, r):
		return clauseGap
	}
	return markGap
}

func inWord(r rune) bool { return isWestern(r) && unicode.In(r, unicode.L, unicode.Nd) }

// markupOffsets returns the offsets of paired parentheses and Markdown asterisks, which do not stand for letters.
func markupOffsets(text string) map[int]bool {
	offsets := make(map[int]bool)
	for _, span := range parentheses.FindAllStringIndex(text, -1) {
		offsets[span[0]] = true
	}
	open := 0
	for _, run := range asterisks.FindAllStringIndex(text, -1) {
		previous, _ := utf8.DecodeLastRuneInString(text[:run[0]])
		next, _ := utf8.DecodeRuneInString(text[run[1]:])
		n := run[1] - run[0]
		switch {
		case open > 0 && !unicode.IsSpace(previous) && !inWord(next):
			n = min(n, open)
			open -= n
		case !inWord(previous) && !unicode.IsSpace(next):
			open += n
		default:
			continue
		}
		for i := range n {
			offsets[run[1]-1-i] = true
		}
	}
	return offsets
}
