package moderation

import (
	"slices"
	"unicode"
)

const (
	// maxSigns limits the consecutive signs between two letters of a term.
	maxSigns = 3
	// maxWildcards limits the letters of a term that asterisks may replace.
	maxWildcards = 3
)

// find lists the occurrences of terms in a text.
func (n *node) find(symbols []symbol) []Finding {
	var out []Finding
	for i, s := range symbols {
		if (s.gap != none || s.afterPrefix) && s.rune != wildcard {
			out = append(out, n.findAt(symbols, i)...)
		}
	}
	return out
}

// partialMatch is a position in the trie, and the strongest gap among the signs skipped since.
type partialMatch struct {
	*node
	skipped gap
}

// partialMatches is an ordered set.
type partialMatches struct {
	all []partialMatch
	has map[partialMatch]bool
}

func (s *partialMatches) add(n *node, skipped gap) {
	if r := (partialMatch{n, skipped}); n != nil && !s.has[r] {
		s.has[r] = true
		s.all = append(s.all, r)
	}
}

// findAt lists the terms that begin at a symbol. It follows all partial matches in parallel, without backtracking.
func (n *node) findAt(symbols []symbol, begin int) []Finding {
	var out []Finding
	current := []partialMatch{{n, space}}
	signs := 0
	wildcards := 0
	for i := begin; i < len(symbols) && len(current) > 0; i++ {
		s := &symbols[i]
		previous := i - 1 - signs
		signs++
		if !s.sign {
			signs = 0
		}
		if s.rune == wildcard {
			wildcards++
		}
		next := partialMatches{has: make(map[partialMatch]bool)}
		for _, r := range current {
			g := max(r.skipped, s.gap)
			if wildcards <= maxWildcards || s.rune != wildcard {
				r.advance(s, g != none, g < space || previous >= begin && spelledOut(symbols, previous, i, g), &next)
			}
			if i > begin && drawnOut(symbols, i) {
				next.add(r.node, none)
			}
			if i > begin && s.sign && signs <= maxSigns {
				next.add(r.node, max(g, mark))
			}
		}
		current = next.all
		out = collect(out, current, candidate{symbols, begin, i + 1})
	}
	return out
}

// advance adds the nodes that s leads to, as the start of a word or within one.
func (n *node) advance(s *symbol, starts, continues bool, to *partialMatches) {
	for _, r := range string(s.rune) + s.alternatives {
		if starts {
			to.add(n.next[step{r, true}], none)
		}
		if continues {
			to.add(n.next[step{r, false}], none)
		}
	}
}

// collect appends the terms that the partial matches complete, once each.
func collect(found []Finding, current []partialMatch, c candidate) []Finding {
	for _, r := range current {
		for _, t := range r.ends {
			known := slices.ContainsFunc(found, func(f Finding) bool { return f.Term == t.written && f.Category == t.category })
			if r.skipped == none && !known && c.isTerm(&t) {
				found = append(found, Finding{t.category, t.written, c.text[c.begin].start, c.text[c.end-1].end})
			}
		}
	}
	return found
}

// spelledOut reports whether two symbols belong to one word despite the gap between them, as in "g o r e".
func spelledOut(symbols []symbol, i, j int, g gap) bool {
	if g == space && unspaced(symbols[i].rune) {
		return alone(symbols, i) || alone(symbols, j) || inSentence(symbols, i, -1) && inSentence(symbols, j, 1)
	}
	return alone(symbols, i) && alone(symbols, j)
}

// inSentence reports whether a Han character is joined to at least two more symbols in a direction,
// 1 or -1. Sentences have no spaces, unlike lists of keywords, which mostly have two characters each.
func inSentence(symbols []symbol, i, direction int) bool {
	first := min(i, i+2*direction)
	return unicode.Is(unicode.Han, symbols[i].rune) && first >= 0 && first+2 < len(symbols) &&
		symbols[first+1].gap <= joint && symbols[first+2].gap <= joint
}

// alone reports whether a symbol is a word of one letter.
func alone(symbols []symbol, i int) bool {
	apart := joint
	if unspaced(symbols[i].rune) {
		apart = mark
	}
	return unicode.IsLetter(symbols[i].rune) && symbols[i].gap >= apart &&
		(i+1 == len(symbols) || symbols[i+1].gap >= apart || symbols[i+1].sign || symbols[i+1].startsSuffix)
}

// drawnOut reports whether a letter repeats the previous one, in a run of three or more.
func drawnOut(symbols []symbol, i int) bool {
	same := func(j int) bool { return j >= 0 && j < len(symbols) && symbols[j].rune == symbols[i].rune }
	return symbols[i].gap == none && same(i-1) && (same(i-2) && symbols[i-1].gap == none || same(i+1) && symbols[i+1].gap == none)
}
