package moderation

import (
	"slices"
	"unicode"
)

const (
	// maxSigns limits the consecutive signs between two letters of a term. A sign is punctuation that can stand for a
	// letter, such as $.
	maxSigns = 3
	// maxWildcards limits the letters of a term that asterisks may replace.
	maxWildcards = 3
)

// find lists the occurrences of terms in a text.
func (n *trieNode) find(symbols []symbol) []Finding {
	var out []Finding
	for i, s := range symbols {
		if (s.gap != noGap || s.afterPrefix) && s.rune != wildcard {
			out = append(out, n.findAt(symbols, i)...)
		}
	}
	return out
}

// partialMatch is a match in progress. node is its position in the trie. skipped is the strongest gap among the signs
// that were skipped since the last matched letter.
type partialMatch struct {
	*trieNode
	skipped gap
}

// partialMatches is an ordered set.
type partialMatches struct {
	all  []partialMatch
	seen map[partialMatch]bool
}

func (s *partialMatches) add(n *trieNode, skipped gap) {
	if match := (partialMatch{n, skipped}); n != nil && !s.seen[match] {
		s.seen[match] = true
		s.all = append(s.all, match)
	}
}

// findAt lists the terms that begin at a symbol. It follows all partial matches in parallel, without backtracking.
func (n *trieNode) findAt(symbols []symbol, begin int) []Finding {
	var out []Finding
	current := []partialMatch{{n, spaceGap}}
	signs := 0
	wildcards := 0
	for i := begin; i < len(symbols) && len(current) > 0; i++ {
		s := &symbols[i]
		previous := i - 1 - signs
		signs++
		if !s.isSign {
			signs = 0
		}
		if s.rune == wildcard {
			wildcards++
		}
		next := partialMatches{seen: make(map[partialMatch]bool)}
		for _, match := range current {
			g := max(match.skipped, s.gap)
			if wildcards <= maxWildcards || s.rune != wildcard {
				match.advance(s, g != noGap, g < spaceGap || previous >= begin && isSpelledOut(symbols, previous, i, g), &next)
			}
			if i > begin && isRepeated(symbols, i) {
				next.add(match.trieNode, noGap)
			}
			if i > begin && s.isSign && signs <= maxSigns {
				next.add(match.trieNode, max(g, markGap))
			}
		}
		current = next.all
		out = appendCompleted(out, current, candidate{symbols, begin, i + 1})
	}
	return out
}

// advance adds to a set the trie nodes that the symbol leads to. startsWord and continuesWord select whether the
// symbol may be read as the start of a word, and as the continuation of one.
func (n *trieNode) advance(s *symbol, startsWord, continuesWord bool, to *partialMatches) {
	for _, r := range string(s.rune) + s.alternatives {
		if startsWord {
			to.add(n.next[trieEdge{r, true}], noGap)
		}
		if continuesWord {
			to.add(n.next[trieEdge{r, false}], noGap)
		}
	}
}

// appendCompleted appends the terms that the partial matches complete, once each.
func appendCompleted(found []Finding, current []partialMatch, c candidate) []Finding {
	for _, match := range current {
		for _, t := range match.terms {
			duplicate := slices.ContainsFunc(found, func(f Finding) bool { return f.Term == t.written && f.Category == t.category })
			if match.skipped == noGap && !duplicate && c.isTerm(&t) {
				found = append(found, Finding{t.category, t.written, c.text[c.begin].start, c.text[c.end-1].end})
			}
		}
	}
	return found
}

// isSpelledOut reports whether two symbols belong to one word despite the gap between them, as in "g o r e".
func isSpelledOut(symbols []symbol, i, j int, g gap) bool {
	if g == spaceGap && isUnspaced(symbols[i].rune) {
		return isSingleLetter(symbols, i) || isSingleLetter(symbols, j) || inSentence(symbols, i, -1) && inSentence(symbols, j, 1)
	}
	return isSingleLetter(symbols, i) && isSingleLetter(symbols, j)
}

// inSentence reports whether a Han character is joined to at least two more symbols in a direction,
// 1 or -1. Sentences have no spaces, unlike lists of keywords, which mostly have two characters each.
func inSentence(symbols []symbol, i, direction int) bool {
	first := min(i, i+2*direction)
	return unicode.Is(unicode.Han, symbols[i].rune) && first >= 0 && first+2 < len(symbols) &&
		symbols[first+1].gap <= boundaryGap && symbols[first+2].gap <= boundaryGap
}

// isSingleLetter reports whether a symbol is a word of one letter.
func isSingleLetter(symbols []symbol, i int) bool {
	apart := boundaryGap
	if isUnspaced(symbols[i].rune) {
		apart = markGap
	}
	return unicode.IsLetter(symbols[i].rune) && symbols[i].gap >= apart &&
		(i+1 == len(symbols) || symbols[i+1].gap >= apart || symbols[i+1].isSign || symbols[i+1].startsSuffix)
}

// isRepeated reports whether a letter repeats the previous one, in a run of three or more, as in "gooore".
func isRepeated(symbols []symbol, i int) bool {
	same := func(j int) bool { return j >= 0 && j < len(symbols) && symbols[j].rune == symbols[i].rune }
	return symbols[i].gap == noGap && same(i-1) && (same(i-2) && symbols[i-1].gap == noGap || same(i+1) && symbols[i+1].gap == noGap)
}
