package moderation

import (
	"slices"
	"strings"
	"unicode"
)

const (
	// maxAccentedTerm is the length up to which a text must have a term's accents to match it. Short words often
	// differ only in an accent. A long word without its accent is still the same word.
	maxAccentedTerm = 5
	// maxShortKatakana is the length up to which a katakana term occurs by chance in unrelated loanwords.
	maxShortKatakana = 2
	tilde            = "\u0303"
)

// candidate is a part of a text whose symbols can spell a term.
type candidate struct {
	text       []symbol
	begin, end int
}

func (c candidate) symbols() []symbol { return c.text[c.begin:c.end] }

// isTerm reports whether the candidate is the term, and not ordinary writing that resembles it.
func (c candidate) isTerm(t *term) bool {
	return (t.isPrefix || c.endsWord()) && !c.isNumber(t) && !c.accentsDiffer(t) && !c.crossesClause(t) && !c.insideLoanword(t)
}

// endsWord reports whether a word, or a stem before a suffix, ends where the candidate does.
func (c candidate) endsWord() bool {
	if c.end == len(c.text) {
		return true
	}
	last := c.text[c.end-1]
	next := c.text[c.end]
	if last.isSign && !next.isSign && last.end == next.start && isWestern(next.rune) {
		return false // the sign was read as a letter, so the word continues
	}
	return next.gap != noGap || next.isSign || next.startsSuffix
}

// isNumber reports whether the candidate is a number (455), a quantity (4.5s) or a product number (A55, Galaxy a55),
// rather than a disguised term.
func (c candidate) isNumber(t *term) bool {
	var letter *symbol
	digits := 0
	for i := c.begin; i < c.end; i++ {
		switch s := &c.text[i]; {
		case unicode.IsDigit(s.rune):
			digits++
		case s.isSign:
		case letter != nil:
			return false
		default:
			letter = s
		}
	}
	switch {
	case c.end-c.begin == len(t.letters) && spell(c.symbols()) == spell(t.letters):
		return false
	case letter == nil:
		return digits > 0
	case digits < 2:
		return false
	case letter == &c.text[c.begin]:
		return letter.isUpper || c.followsName()
	}
	return letter == &c.text[c.end-1] && strings.ContainsRune("smhkgp", letter.rune)
}

// followsName reports whether the previous word is capitalized.
func (c candidate) followsName() bool {
	i := c.begin - 1
	for i > 0 && c.text[i].gap == noGap {
		i--
	}
	return i >= 0 && c.text[i].isUpper
}

// accentsDiffer reports whether accents make the candidate another word. Added accents
// count as a disguise, except for the Spanish ñ.
func (c candidate) accentsDiffer(t *term) bool {
	symbols := c.symbols()
	if t.exactAccents || len(t.letters) <= maxAccentedTerm {
		for _, want := range t.letters {
			if want.accents != "" && !slices.ContainsFunc(symbols, func(s symbol) bool {
				return s.rune == want.rune && strings.Contains(s.accents, want.accents) || !t.exactAccents && strings.ContainsRune(s.alternatives, want.rune)
			}) {
				return true
			}
		}
	}
	return hasEnye(symbols) && !hasEnye(t.letters)
}

// hasEnye reports whether there is an ñ between two vowels.
func hasEnye(symbols []symbol) bool {
	vowel := func(i int) bool { return strings.ContainsRune("aeiou", symbols[i].rune) }
	for i := 1; i+1 < len(symbols); i++ {
		if symbols[i].rune == 'n' && symbols[i].accents == tilde && vowel(i-1) && vowel(i+1) {
			return true
		}
	}
	return false
}

// crossesClause reports whether the words of a phrase lie in different clauses.
func (c candidate) crossesClause(t *term) bool {
	for i := c.begin + 1; i < c.end; i++ {
		if c.text[i].gap == clauseGap && !isSpelledOut(c.text, i-1, i, clauseGap) {
			return !slices.ContainsFunc(t.letters[1:], func(s symbol) bool { return s.gap == clauseGap })
		}
	}
	return false
}

// insideLoanword reports whether a short katakana term is part of a longer katakana word.
func (c candidate) insideLoanword(t *term) bool {
	joined := func(i int) bool {
		return i > 0 && i < len(c.text) && c.text[i].gap == boundaryGap && isKatakana(c.text[i-1].rune) && isKatakana(c.text[i].rune)
	}
	return len(t.letters) <= maxShortKatakana && (joined(c.begin) || joined(c.end) && !t.isPrefix)
}
