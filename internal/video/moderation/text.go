package moderation

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Policy holds the rules for texts.
type Policy struct {
	Rules []Rule
	// Allow lists phrases that are accepted even if they contain a blocked term.
	Allow []string
	// CheckNegative includes the negative prompt in the review.
	CheckNegative bool `json:",omitempty"`
}

// Rule holds the terms and patterns of one category.
type Rule struct {
	Category string
	// Terms lists words and phrases, which also match in disguised spellings. A trailing * makes a term match as a prefix.
	Terms []string
	// Patterns lists RE2 regular expressions. They match the text in lowercase, without accents or signs, and with
	// one space between words.
	Patterns []string
}

// Finding is a part of a text that violates a policy.
type Finding struct {
	Category string `json:"category"`
	Term     string `json:"term"` // the term or pattern that matched
	// Start and End are byte offsets in the text. End is exclusive.
	Start int `json:"start"`
	End   int `json:"end"`
}

// Limits of a policy, and of the findings reported for a text.
const (
	maxTerms       = 20_000
	maxTermLetters = 100
	maxPatterns    = 200
	maxFindings    = 20
)

// Text is a compiled Policy. It is safe for concurrent use.
type Text struct {
	terms, allowed *trieNode
	patterns       []pattern
}

// trieNode is a node in a trie of terms.
type trieNode struct {
	next  map[trieEdge]*trieNode
	terms []term
}

// trieEdge labels an edge of the trie.
type trieEdge struct {
	letter     rune
	startsWord bool // the letter starts a word
}

type term struct {
	category, written string
	isPrefix          bool // it ended in *, and matches as a prefix
	letters           []symbol
	// exactAccents keeps an allowed word from also allowing the same word without its accents.
	exactAccents bool
}

type pattern struct {
	category string
	*regexp.Regexp
}

// NewText compiles a policy. The error lists all of its problems.
func NewText(p Policy) (*Text, error) {
	t := &Text{terms: new(trieNode), allowed: new(trieNode)}
	var errs []error
	count := 0
	for _, r := range p.Rules {
		if r.Category == "" {
			errs = append(errs, errors.New("a rule has no category"))
		}
		for _, phrase := range r.Terms {
			errs = append(errs, t.terms.add(term{category: r.Category, written: phrase}))
		}
		for _, source := range r.Patterns {
			compiled, err := regexp.Compile(source)
			if err != nil {
				errs = append(errs, fmt.Errorf("category %q: pattern %q: %w", r.Category, source, err))
				continue
			}
			t.patterns = append(t.patterns, pattern{r.Category, compiled})
		}
		count += len(r.Terms)
	}
	for _, phrase := range p.Allow {
		errs = append(errs, t.allowed.add(term{category: "allow", written: phrase, exactAccents: true}))
	}
	if count+len(p.Allow) > maxTerms || len(t.patterns) > maxPatterns {
		errs = append(errs, fmt.Errorf("found %d terms and %d patterns; the limits are %d and %d", count+len(p.Allow), len(t.patterns), maxTerms, maxPatterns))
	}
	if err := errors.Join(errs...); err != nil {
		return nil, fmt.Errorf("read a moderation policy: %w", err)
	}
	return t, nil
}

// parseTerm returns a term's letters, and whether it ends in *.
func parseTerm(written string) (letters []symbol, isPrefix bool, err error) {
	word, isPrefix := strings.CutSuffix(written, "*")
	letters = slices.DeleteFunc(tokenize(word), func(s symbol) bool { return s.isSign })
	if len(letters) == 0 || len(letters) > maxTermLetters {
		err = fmt.Errorf("term %q has %d letters and digits, want 1 to %d", written, len(letters), maxTermLetters)
	}
	return letters, isPrefix, err
}

func (n *trieNode) add(t term) (err error) {
	t.letters, t.isPrefix, err = parseTerm(t.written)
	if err != nil {
		return fmt.Errorf("category %q: %w", t.category, err)
	}
	for _, l := range t.letters {
		to := trieEdge{l.rune, l.gap > boundaryGap}
		if n.next[to] == nil {
			if n.next == nil {
				n.next = make(map[trieEdge]*trieNode)
			}
			n.next[to] = new(trieNode)
		}
		n = n.next[to]
	}
	n.terms = append(n.terms, t)
	return nil
}

// Check returns up to 20 violations of the policy, in the order in which they occur in the text.
func (t *Text) Check(text string) []Finding { return checkPolicies(text, t) }

// checkPolicies applies several policies to a text as if they were one, so a phrase that one allows is allowed by all.
func checkPolicies(text string, policies ...*Text) []Finding {
	symbols := tokenize(text)
	var allowed, found []Finding
	for _, t := range policies {
		allowed = append(allowed, t.allowed.find(symbols)...)
		found = append(append(found, t.terms.find(symbols)...), t.match(symbols)...)
	}
	// The negative prompt is on separate lines. An allowed phrase must not span lines, or it could excuse a term in
	// the prompt.
	allowed = slices.DeleteFunc(allowed, func(a Finding) bool { return strings.Contains(text[a.Start:a.End], "\n") })
	found = slices.DeleteFunc(found, func(f Finding) bool {
		return slices.ContainsFunc(allowed, func(a Finding) bool { return a.Start <= f.Start && f.End <= a.End })
	})
	slices.SortStableFunc(found, func(a, b Finding) int { return a.Start - b.Start })
	return found[:min(len(found), maxFindings)]
}

// match applies the patterns to the text as written, and again with lookalike letters replaced by ASCII.
func (t *Text) match(symbols []symbol) []Finding {
	if len(t.patterns) == 0 {
		return nil
	}
	out := t.matchAs(symbols, func(s *symbol) rune { return s.rune })
	if slices.ContainsFunc(symbols, func(s symbol) bool { return s.unmasked() != s.rune }) {
		for _, f := range t.matchAs(symbols, (*symbol).unmasked) {
			if !slices.Contains(out, f) {
				out = append(out, f)
			}
		}
	}
	return out
}

func (t *Text) matchAs(symbols []symbol, read func(*symbol) rune) []Finding {
	var plain strings.Builder
	var symbolIndexes []int // for each byte of plain, the index of its symbol
	for i, s := range symbols {
		if s.isSign {
			continue
		}
		if plain.Len() > 0 && (s.gap == clauseGap || s.gap != noGap && !isUnspaced(s.rune)) {
			plain.WriteByte(' ')
		}
		plain.WriteRune(read(&s))
		for len(symbolIndexes) < plain.Len() {
			symbolIndexes = append(symbolIndexes, i)
		}
	}
	var out []Finding
	for _, p := range t.patterns {
		for _, span := range p.FindAllStringIndex(plain.String(), maxFindings) {
			if span[0] < span[1] {
				out = append(out, Finding{p.category, p.String(), symbols[symbolIndexes[span[0]]].start, symbols[symbolIndexes[span[1]-1]].end})
			}
		}
	}
	return out
}
