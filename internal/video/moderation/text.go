package moderation

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// Policy is what texts are held against.
type Policy struct {
	Rules []Rule
	// Allow are phrases that are in order whatever the rules say of their words.
	Allow []string
}

// Rule is what belongs to one category.
type Rule struct {
	Category string
	// Terms are words and phrases in any spelling; with a * at its end a term may go on.
	Terms []string
	// Patterns are regular expressions (RE2) on the text in lower case and without accents,
	// with one space between words and no signs.
	Patterns []string
}

// Finding is a part of a text that a policy has something against.
type Finding struct {
	Category string `json:"category"`
	Term     string `json:"term"` // or pattern
	// Start and End are the bytes of the text from one to before the other.
	Start int `json:"start"`
	End   int `json:"end"`
}

// Limits of a policy, and of what is told of a text.
const (
	maxTerms       = 20_000
	maxTermLetters = 100
	maxPatterns    = 200
	maxFindings    = 20
)

// Text checks texts by a policy. It may be used by many at once.
type Text struct {
	terms, allowed *node
	patterns       []pattern
}

// node is where terms are that begin with the same letters.
type node struct {
	next map[step]*node
	ends []term
}

// step is the way to the next letter.
type step struct {
	letter rune
	word   bool // it begins one
}

type term struct {
	category, written string
	open              bool // it may go on
}

type pattern struct {
	category string
	*regexp.Regexp
}

// NewText reads a policy. Its error names all that is wrong with it.
func NewText(p Policy) (*Text, error) {
	t := &Text{terms: new(node), allowed: new(node)}
	var wrong []error
	count := 0
	for _, r := range p.Rules {
		if r.Category == "" {
			wrong = append(wrong, errors.New("a rule has no category"))
		}
		for _, w := range r.Terms {
			wrong = append(wrong, t.terms.add(r.Category, w))
		}
		for _, source := range r.Patterns {
			compiled, err := regexp.Compile(source)
			if err != nil {
				wrong = append(wrong, fmt.Errorf("category %q: pattern %q: %w", r.Category, source, err))
				continue
			}
			t.patterns = append(t.patterns, pattern{r.Category, compiled})
		}
		count += len(r.Terms)
	}
	for _, w := range p.Allow {
		wrong = append(wrong, t.allowed.add("allow", w))
	}
	if count+len(p.Allow) > maxTerms || len(t.patterns) > maxPatterns {
		wrong = append(wrong, fmt.Errorf("found %d terms and %d patterns; the limits are %d and %d", count+len(p.Allow), len(t.patterns), maxTerms, maxPatterns))
	}
	if err := errors.Join(wrong...); err != nil {
		return nil, fmt.Errorf("read a moderation policy: %w", err)
	}
	return t, nil
}

// letters reads a term. It is open where it may go on.
func letters(written string) (all []symbol, open bool, err error) {
	word, open := strings.CutSuffix(written, "*")
	all = slices.DeleteFunc(read(word), func(s symbol) bool { return s.sign })
	if len(all) == 0 || len(all) > maxTermLetters {
		err = fmt.Errorf("term %q has %d letters and digits, want 1 to %d", written, len(all), maxTermLetters)
	}
	return all, open, err
}

func (n *node) add(category, written string) error {
	letters, open, err := letters(written)
	if err != nil {
		return fmt.Errorf("category %q: %w", category, err)
	}
	for _, l := range letters {
		to := step{l.rune, l.gap != none}
		if n.next[to] == nil {
			if n.next == nil {
				n.next = make(map[step]*node)
			}
			n.next[to] = new(node)
		}
		n = n.next[to]
	}
	n.ends = append(n.ends, term{category, written, open})
	return nil
}

// Check returns what the policy has against a text, up to 20 findings in their order.
func (t *Text) Check(text string) []Finding { return check(text, t) }

// check holds a text against several policies as if they were one: what one allows, all do.
func check(text string, all ...*Text) []Finding {
	symbols := read(text)
	var allowed, found []Finding
	for _, t := range all {
		allowed = append(allowed, t.allowed.find(symbols)...)
		found = append(append(found, t.terms.find(symbols)...), t.match(symbols)...)
	}
	// What a video is not to show comes in lines of its own, and makes nothing good of what it is to show.
	allowed = slices.DeleteFunc(allowed, func(a Finding) bool { return strings.Contains(text[a.Start:a.End], "\n") })
	found = slices.DeleteFunc(found, func(f Finding) bool {
		return slices.ContainsFunc(allowed, func(a Finding) bool { return a.Start <= f.Start && f.End <= a.End })
	})
	slices.SortStableFunc(found, func(a, b Finding) int { return a.Start - b.Start })
	return found[:min(len(found), maxFindings)]
}

// match applies the patterns to a text as it is written, and as it looks.
func (t *Text) match(symbols []symbol) []Finding {
	if len(t.patterns) == 0 {
		return nil
	}
	out := t.matchAs(symbols, func(s *symbol) rune { return s.rune })
	if slices.ContainsFunc(symbols, func(s symbol) bool { return s.plain() != s.rune }) {
		for _, f := range t.matchAs(symbols, (*symbol).plain) {
			if !slices.Contains(out, f) {
				out = append(out, f)
			}
		}
	}
	return out
}

func (t *Text) matchAs(symbols []symbol, read func(*symbol) rune) []Finding {
	var plain strings.Builder
	var at []int // the symbol of each byte of plain
	for i, s := range symbols {
		if s.sign {
			continue
		}
		if s.gap != none && plain.Len() > 0 && !unspaced(s.rune) {
			plain.WriteByte(' ')
		}
		plain.WriteRune(read(&s))
		for len(at) < plain.Len() {
			at = append(at, i)
		}
	}
	var out []Finding
	for _, p := range t.patterns {
		for _, span := range p.FindAllStringIndex(plain.String(), maxFindings) {
			if span[0] < span[1] {
				out = append(out, Finding{p.category, p.String(), symbols[at[span[0]]].start, symbols[at[span[1]-1]].end})
			}
		}
	}
	return out
}

// find lists where terms stand in a text.
func (n *node) find(symbols []symbol) []Finding {
	var out []Finding
	for i, s := range symbols {
		if s.gap != none && s.rune != hidden {
			out = append(out, n.at(symbols, i)...)
		}
	}
	return out
}

const (
	// maxSigns in a row may lie between two letters of a term.
	maxSigns = 3
	// maxHidden letters of a term are looked for behind a *.
	maxHidden = 3
)

// at lists the terms that begin at a symbol. All ways to read the symbols are followed side by
// side, so that none takes long.
func (n *node) at(symbols []symbol, begin int) []Finding {
	var out []Finding
	read := []*node{n}
	signs, hides := 0, 0
	for i := begin; len(read) > 0; i++ {
		over := i == len(symbols) || symbols[i].gap != none || symbols[i].sign // as is every word here
		for _, n := range read {
			for _, t := range n.ends {
				known := slices.ContainsFunc(out, func(f Finding) bool { return f.Term == t.written })
				if (over || t.open) && !known && !isNumber(symbols[begin:i]) {
					out = append(out, Finding{t.category, t.written, symbols[begin].start, symbols[i-1].end})
				}
			}
		}
		if i == len(symbols) {
			break
		}
		if signs++; !symbols[i].sign {
			signs = 0
		}
		if symbols[i].rune == hidden {
			hides++
		}
		next := nodes{is: make(map[*node]bool)}
		stays := i > begin && (symbols[i].sign && signs <= maxSigns || drawnOut(symbols, i))
		for _, n := range read {
			if hides <= maxHidden || symbols[i].rune != hidden {
				n.reads(symbols, i, i == begin, &next)
			}
			if stays {
				next.add(n)
			}
		}
		read = next.all
	}
	return out
}

// nodes are some, each once.
type nodes struct {
	all []*node
	is  map[*node]bool
}

func (s *nodes) add(n *node) {
	if n != nil && !s.is[n] {
		s.is[n] = true
		s.all = append(s.all, n)
	}
}

// reads adds where symbol i leads to, by itself and by what lies before it. A word can be parted
// by signs, or spelled letter by letter.
func (n *node) reads(symbols []symbol, i int, first bool, to *nodes) {
	s := symbols[i]
	within := !first && (s.gap < space || alone(symbols, i-1) && alone(symbols, i))
	for _, r := range string(s.rune) + s.or {
		if s.gap != none {
			to.add(n.next[step{r, true}])
		}
		if within {
			to.add(n.next[step{r, false}])
		}
	}
}

// isNumber: nobody means a word by it, though digits stand for letters.
func isNumber(all []symbol) bool {
	return !slices.ContainsFunc(all, func(s symbol) bool { return unicode.IsLetter(s.rune) || s.or == "" })
}

// alone reports whether a symbol is a word of one letter.
func alone(symbols []symbol, i int) bool {
	return symbols[i].gap != none && unicode.IsLetter(symbols[i].rune) && (i+1 == len(symbols) || symbols[i+1].gap != none)
}

// drawnOut reports whether a letter repeats the one before it, and three or more in a row are
// the same: nobody writes a word so but to hide it, or to shout.
func drawnOut(symbols []symbol, i int) bool {
	same := func(j int) bool { return j >= 0 && j < len(symbols) && symbols[j].rune == symbols[i].rune }
	return symbols[i].gap == none && same(i-1) && (same(i-2) || same(i+1))
}
