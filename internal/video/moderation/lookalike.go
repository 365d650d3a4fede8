package moderation

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/mtibben/confusables"
)

// lookalikeScripts have enough Latin-looking letters to write whole words.
var lookalikeScripts = []*unicode.RangeTable{unicode.Cyrillic, unicode.Greek, unicode.Armenian, unicode.Cherokee, unicode.Coptic, unicode.Lisu}

// asCyrillic maps ASCII to the letters that it replaces in disguised Cyrillic words.
var asCyrillic = map[rune]string{
	'a': "а", 'b': "в", 'c': "с", 'e': "е", 'h': "н", 'k': "к", 'm': "м", 'o': "о", 'p': "р", 't': "т", 'x': "х", 'y': "у",
	'0': "о", '3': "з", '@': "а", wildcard: "аеиоуыэюя",
}

// lookalike returns the ASCII letters that r resembles (Unicode TS 39), or "".
func lookalike(r rune) string {
	skeleton := strings.ToLower(confusables.Skeleton(string(r)))
	if strings.ContainsFunc(skeleton, func(r rune) bool { return r < 'a' || r > 'z' }) {
		return ""
	}
	return skeleton
}

// lookalikes returns each ASCII letter that the symbol resembles, in lowercase or as written.
func (s *symbol) lookalikes() (letters string) {
	if l := lookalike(s.rune); len(l) == 1 {
		letters = l
	}
	if l := lookalike(unicode.ToUpper(s.rune)); s.isUpper && len(l) == 1 {
		letters += l
	}
	return letters
}

// unmasked returns the ASCII letter that a symbol imitates, or else the symbol itself.
func (s *symbol) unmasked() rune {
	if s.rune >= utf8.RuneSelf && s.alternatives != "" {
		return rune(s.alternatives[0])
	}
	return s.rune
}

// addLookalikes records in each symbol's alternatives the letters that it resembles. It skips ordinary words of the
// symbol's own script.
func addLookalikes(symbols []symbol) {
	native := nativeScripts(symbols)
	for _, word := range words(symbols, spaceGap) {
		mayBeDisguised := len(word) == 1 || slices.ContainsFunc(word, func(s symbol) bool { return 'a' <= s.rune && s.rune <= 'z' })
		cyrillic := slices.ContainsFunc(word, func(s symbol) bool { return unicode.Is(unicode.Cyrillic, s.rune) })
		for i := range word {
			s := &word[i]
			if s.rune >= utf8.RuneSelf && (mayBeDisguised || isWestern(s.rune) && !unicode.In(s.rune, native...)) {
				s.alternatives = s.lookalikes()
			} else if cyrillic {
				s.alternatives += asCyrillic[s.rune]
			}
		}
	}
}

// nativeScripts returns the scripts in which the text really writes. A script counts if the text has one of its
// letters that does not look Latin.
func nativeScripts(symbols []symbol) []*unicode.RangeTable {
	return slices.DeleteFunc(slices.Clone(lookalikeScripts), func(script *unicode.RangeTable) bool {
		return !slices.ContainsFunc(symbols, func(s symbol) bool { return unicode.Is(script, s.rune) && s.lookalikes() == "" })
	})
}
