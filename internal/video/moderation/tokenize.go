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
	isUpper      bool
	// isSign is set for punctuation that can stand for a letter.
	isSign bool
	gap    gap
	// afterPrefix and startsSuffix mark where a stem can begin and end inside a word.
	afterPrefix, startsSuffix bool
	// start and end are its byte offsets in the text.
	start, end int
}

// gap is the kind of separator between a symbol and the previous one. The constants are ordered from weakest to strongest.
type gap int

const (
	noGap       gap = iota
	boundaryGap     // no separator, but a word can end here because the script changes or uses no spaces
	markGap         // punctuation that can be inside a word, such as a hyphen
	spaceGap
	clauseGap // punctuation that ends a clause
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
	s := scanner{text: text, markup: markupOffsets(text), gap: spaceGap}
	for s.end < len(text) {
		_, size := utf8.DecodeRuneInString(text[s.end:])
		s.start = s.end
		s.end += size
		for _, r := range norm.NFKD.String(text[s.start:s.end]) {
			s.scan(r)
		}
	}
	addLookalikes(s.symbols)
	markAffixes(s.symbols)
	return s.symbols
}

// scanner converts a text to symbols, one character at a time.
type scanner struct {
	text    string
	markup  map[int]bool
	symbols []symbol
	// start and end are the byte offsets of the current character. gap is the strongest separator seen since the last symbol.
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
	case s.gap == noGap && s.compose(r):
	case unicode.IsMark(r) && (isWestern(s.last().rune) || unicode.In(r, unicode.Inherited, unicode.Arabic, unicode.Hebrew, unicode.Cyrillic)):
		if last := s.last(); s.gap == noGap && isWestern(last.rune) && len(last.accents) < maxAccentBytes {
			last.accents += string(r)
			last.end = s.end
		}
	case unicode.In(r, unicode.L, unicode.Nd, unicode.M): // the remaining marks are vowels, as in Thai and Hindi
		s.addLetter(r)
	default:
		g := punctuationGap(r, s.text[:s.start], s.text[s.end:])
		if substitutions[r] != "" && g == markGap && !s.markup[s.start] {
			s.symbols = append(s.symbols, symbol{rune: r, alternatives: substitutions[r], isSign: true, gap: s.gap, start: s.start, end: s.end})
			s.gap = noGap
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

func (s *scanner) addLetter(r rune) {
	if last := s.last().rune; !unicode.IsMark(r) && (isUnspaced(r) || isUnspaced(last) || isWestern(r) != isWestern(last)) {
		s.gap = max(s.gap, boundaryGap)
	}
	letters := string(unicode.ToLower(r))
	if r >= utf8.RuneSelf && unicode.Is(unicode.Latin, r) {
		letters = cmp.Or(lookalike(unicode.ToLower(r)), letters)
	}
	for _, l := range letters {
		s.symbols = append(s.symbols, symbol{rune: l, alternatives: substitutions[l], isUpper: unicode.IsUpper(r), gap: s.gap, start: s.start, end: s.end})
		s.gap = noGap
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

// spell returns the symbols as a string, without their gaps.
func spell(symbols []symbol) string {
	var b strings.Builder
	for _, s := range symbols {
		b.WriteRune(s.rune)
	}
	return b.String()
}

// isWestern reports whether r is ASCII, Latin, or of an alphabet that can imitate Latin.
func isWestern(r rune) bool {
	return r < utf8.RuneSelf || unicode.Is(unicode.Latin, r) || unicode.In(r, lookalikeScripts...)
}

// isUnspaced reports whether r is of a script that has no spaces between words.
func isUnspaced(r rune) bool {
	return r >= utf8.RuneSelf && (isKatakana(r) || unicode.In(r, unicode.Han, unicode.Hiragana, unicode.Thai, unicode.Lao, unicode.Khmer, unicode.Myanmar))
}

func isKatakana(r rune) bool { return r == 'ー' || unicode.Is(unicode.Katakana, r) }
