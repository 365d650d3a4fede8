package moderation

import (
	"slices"
	"strings"
	"unicode"
)

const (
	// maxAccentedTerm is the length up to which a term's accents are required. Short words
	// often differ only in an accent; in a long one, the writer has just left it out.
	maxAccentedTerm = 5
	// maxShortKatakana is the length up to which a term occurs by chance in unrelated loanwords.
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

func (c candidate) endsWord() bool {
	if c.end == len(c.text) {
		return true
	}
	last := c.text[c.end-1]
	next := c.text[c.end]
	if last.sign && !next.sign && last.end == next.start && western(next.rune) {
		return false // the sign was read as a letter, so the word continues
	}
	return next.gap != none || next.sign || next.startsSuffix
}

// isNumber recognizes numbers (455), quantities (4.5s) and product numbers (A55, Galaxy a55).
func (c candidate) isNumber(t *term) bool {
	var letter *symbol
	digits := 0
	for i := c.begin; i < c.end; i++ {
		switch s := &c.text[i]; {
		case unicode.IsDigit(s.rune):
			digits++
		case s.sign:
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
		return letter.upper || c.followsName()
	}
	return letter == &c.text[c.end-1] && strings.ContainsRune("smhkgp", letter.rune)
}

// followsName reports whether the previous word is capitalized.
func (c candidate) followsName() bool {
	i := c.begin - 1
	for i > 0 && c.text[i].gap == none {
		i--
	}
	return i >= 0 && c.text[i].upper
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
		if c.text[i].gap == stop && !spelledOut(c.text, i-1, i, stop) {
			return !slices.ContainsFunc(t.letters[1:], func(s symbol) bool { return s.gap == stop })
		}
	}
	return false
}

// insideLoanword reports whether a short katakana term is part of a longer katakana word.
func (c candidate) insideLoanword(t *term) bool {
	joined := func(i int) bool {
		return i > 0 && i < len(c.text) && c.text[i].gap == joint && katakana(c.text[i-1].rune) && katakana(c.text[i].rune)
	}
	return len(t.letters) <= maxShortKatakana && (joined(c.begin) || joined(c.end) && !t.isPrefix)
}
