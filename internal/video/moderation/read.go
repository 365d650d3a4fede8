package moderation

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/mtibben/confusables"
	"golang.org/x/text/unicode/norm"
)

// symbol is a letter or digit of a text as people read it: in lower case, without accents, and
// for a foreign letter that looks like a Latin one that one.
type symbol struct {
	rune
	// or are other letters that it may stand for: a 3 for an e.
	or string
	// sign: it is no letter by itself, and reads as one only inside a word.
	sign bool
	gap  gap
	// start and end are its bytes in the text.
	start, end int
}

// gap is what lies between a symbol and the one before it.
type gap int

const (
	none  gap = iota
	mark      // signs and punctuation
	space     // what parts words, as in writing without spaces any two characters are
)

// hidden is written for any letter, inside a word.
const hidden = '*'

// stands are the letters that digits and signs are written for.
var stands = map[rune]string{
	'0': "o", '1': "il", '3': "e", '4': "a", '5': "s", '7': "t", '8': "b", '9': "g",
	'@': "a", '$': "s", '!': "il", '|': "il", '+': "t", '(': "c", hidden: "abcdefghijklmnopqrstuvwxyz",
}

// read takes a text apart.
func read(text string) []symbol {
	native := nativeScripts(text)
	var out []symbol
	after := space
	for start, r := range text {
		end := start + utf8.RuneLen(r)
		if r == utf8.RuneError {
			end = start + 1
		}
		for _, r := range norm.NFKD.String(string(r)) {
			switch {
			case unicode.In(r, unicode.Mn, unicode.Me, unicode.Cf):
				continue // accents, and what has no width
			case unicode.IsLetter(r) || unicode.IsDigit(r):
				for _, r := range latin(unicode.ToLower(r), native) {
					out = append(out, symbol{rune: r, or: stands[r], gap: after, start: start, end: end})
					after = none
				}
				if unspaced(r) {
					after = space
				}
			case stands[r] != "":
				out = append(out, symbol{rune: r, or: stands[r], sign: true, gap: after, start: start, end: end})
				after = mark
			case unicode.IsSpace(r):
				after = space
			default:
				after = max(after, mark)
			}
		}
	}
	unmask(out)
	return out
}

// unmask has letters of a script that is native to the text stand for the Latin ones that they look like too,
// where they are beside such, or alone as in a word that is spelled: a letter elsewhere in the text, which
// makes its script native, hides nothing.
func unmask(all []symbol) {
	for len(all) > 0 {
		n := 1
		for n < len(all) && all[n].gap != space {
			n++
		}
		if n == 1 || slices.ContainsFunc(all[:n], func(s symbol) bool { return 'a' <= s.rune && s.rune <= 'z' }) {
			for i := range all[:n] {
				if looks := latin(all[i].rune, nil); all[i].rune >= utf8.RuneSelf && len(looks) == 1 {
					all[i].or = looks
				}
			}
		}
		all = all[n:]
	}
}

// plain is the Latin letter that a symbol may stand for, being none, or else itself.
func (s *symbol) plain() rune {
	if s.rune >= utf8.RuneSelf && s.or != "" {
		return rune(s.or[0])
	}
	return s.rune
}

// scripts have letters that look like Latin ones.
var scripts = []*unicode.RangeTable{unicode.Cyrillic, unicode.Greek, unicode.Armenian, unicode.Cherokee, unicode.Coptic, unicode.Lisu}

// nativeScripts are those in which the text has letters that nobody takes for Latin ones: what
// is written in them is meant so.
func nativeScripts(text string) map[*unicode.RangeTable]bool {
	out := make(map[*unicode.RangeTable]bool)
	for _, r := range text {
		if r >= utf8.RuneSelf && latin(unicode.ToLower(r), nil) == string(unicode.ToLower(r)) {
			for _, s := range scripts {
				if unicode.Is(s, r) {
					out[s] = true
				}
			}
		}
	}
	return out
}

// latin is what a letter looks like, if that is plain Latin letters, and the letter itself
// where its script is native to the text. Plain letters stay as they are: "rn" is no "m" to
// who types it.
func latin(r rune, native map[*unicode.RangeTable]bool) string {
	if r < utf8.RuneSelf {
		return string(r)
	}
	for s := range native {
		if unicode.Is(s, r) {
			return string(r)
		}
	}
	looks := strings.ToLower(confusables.Skeleton(string(r)))
	if looks == "" || strings.ContainsFunc(looks, func(r rune) bool { return r < 'a' || r > 'z' }) {
		return string(r)
	}
	return looks
}

// unspaced reports whether a character is of writing that has no spaces between words.
func unspaced(r rune) bool {
	return unicode.In(r, unicode.Han, unicode.Hiragana, unicode.Katakana, unicode.Thai, unicode.Lao, unicode.Khmer, unicode.Myanmar)
}
