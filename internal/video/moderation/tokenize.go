package moderation

import (
	"cmp"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// symbol is a letter, digit or sign in a text, in lowercase and without accents.
type symbol struct {
	rune
	// alternatives lists other letters that the symbol may stand for, such as e for 3.
	alternatives string
	accents      string
	upper        bool
	// sign is set for punctuation that can stand for a letter.
	sign bool
	gap  gap
	// afterPrefix and startsSuffix mark where a stem can begin and end inside a word.
	afterPrefix, startsSuffix bool
	// start and end are its byte offsets in the text.
	start, end int
}

// gap is what separates a symbol from the previous one, weakest first.
type gap int

const (
	none  gap = iota
	joint     // nothing, but a word can end here: the script changes, or uses no spaces
	mark      // punctuation that can be inside a word, such as a hyphen
	space
	stop // punctuation that ends a clause
)

const (
	// wildcard stands for any letter.
	wildcard = '*'
	// tatweel stretches Arabic words, and has no meaning.
	tatweel        = 'ـ'
	maxAccentBytes = 16
)

// substitutions maps digits and signs to the letters that they can stand for.
var substitutions = map[rune]string{
	'0': "o", '1': "il", '3': "e", '4': "a", '5': "s", '7': "t", '8': "b", '9': "g",
	'@': "a", '$': "s", '!': "il", '|': "il", '+': "t", '(': "c", wildcard: "abcdefghijklmnopqrstuvwxyz",
}

// tokenize splits a text into symbols.
func tokenize(text string) []symbol {
	s := scanner{text: text, markup: markup(text), gap: space}
	for s.end < len(text) {
		_, size := utf8.DecodeRuneInString(text[s.end:])
		s.start = s.end
		s.end = s.end + size
		for _, r := range norm.NFKD.String(text[s.start:s.end]) {
			s.scan(r)
		}
	}
	addLookalikes(s.symbols)
	markAffixes(s.symbols)
	return s.symbols
}

type scanner struct {
	text    string
	markup  map[int]bool
	symbols []symbol
	// start and end delimit the current character. gap is what has followed the last symbol.
	start, end int
	gap        gap
}

// last returns the previous symbol, or a placeholder.
func (s *scanner) last() *symbol {
	if len(s.symbols) == 0 {
		return new(symbol)
	}
	return &s.symbols[len(s.symbols)-1]
}

func (s *scanner) scan(r rune) {
	switch {
	case r == tatweel || unicode.In(r, unicode.Cf, unicode.Other_Default_Ignorable_Code_Point):
	case s.gap == none && s.compose(r):
	case unicode.IsMark(r) && (western(s.last().rune) || unicode.In(r, unicode.Inherited, unicode.Arabic, unicode.Hebrew, unicode.Cyrillic)):
		if last := s.last(); s.gap == none && western(last.rune) && len(last.accents) < maxAccentBytes {
			last.accents = last.accents + string(r)
			last.end = s.end
		}
	case unicode.In(r, unicode.L, unicode.Nd, unicode.M): // the remaining marks are vowels, as in Thai and Hindi
		s.letter(r)
	default:
		g := punctuation(r, s.text[:s.start], s.text[s.end:])
		if substitutions[r] != "" && g == mark && !s.markup[s.start] {
			s.symbols = append(s.symbols, symbol{rune: r, alternatives: substitutions[r], sign: true, gap: s.gap, start: s.start, end: s.end})
			s.gap = none
		}
		s.gap = max(s.gap, g)
	}
}

// compose merges r into the previous letter if they form a different one: a Hangul syllable, voiced kana or й.
func (s *scanner) compose(r rune) bool {
	last := s.last()
	if !unicode.In(last.rune, unicode.Hangul, unicode.Hiragana, unicode.Katakana) && (last.rune != 'и' || r != '\u0306') {
		return false
	}
	both := []rune(norm.NFC.String(string([]rune{last.rune, r})))
	if len(both) == 1 {
		last.rune = both[0]
		last.end = s.end
	}
	return len(both) == 1
}

func (s *scanner) letter(r rune) {
	if last := s.last().rune; !unicode.IsMark(r) && (unspaced(r) || unspaced(last) || western(r) != western(last)) {
		s.gap = max(s.gap, joint)
	}
	letters := string(unicode.ToLower(r))
	if r >= utf8.RuneSelf && unicode.Is(unicode.Latin, r) {
		letters = cmp.Or(lookalike(unicode.ToLower(r)), letters)
	}
	for _, l := range letters {
		s.symbols = append(s.symbols, symbol{rune: l, alternatives: substitutions[l], upper: unicode.IsUpper(r), gap: s.gap, start: s.start, end: s.end})
		s.gap = none
	}
}

// words splits symbols at every gap of at least the given strength.
func words(symbols []symbol, at gap) [][]symbol {
	var out [][]symbol
	begin := 0
	for i := 1; i <= len(symbols); i++ {
		if i == len(symbols) || symbols[i].gap >= at {
			out = append(out, symbols[begin:i])
			begin = i
		}
	}
	return out
}

func spell(symbols []symbol) string {
	var b strings.Builder
	for _, s := range symbols {
		b.WriteRune(s.rune)
	}
	return b.String()
}

// western reports whether r is ASCII, Latin, or of an alphabet that can imitate Latin.
func western(r rune) bool {
	return r < utf8.RuneSelf || unicode.Is(unicode.Latin, r) || unicode.In(r, lookalikeScripts...)
}

// unspaced reports whether r is of a script that has no spaces between words.
func unspaced(r rune) bool {
	return r >= utf8.RuneSelf && (katakana(r) || unicode.In(r, unicode.Han, unicode.Hiragana, unicode.Thai, unicode.Lao, unicode.Khmer, unicode.Myanmar))
}

func katakana(r rune) bool { return r == 'ー' || unicode.Is(unicode.Katakana, r) }
