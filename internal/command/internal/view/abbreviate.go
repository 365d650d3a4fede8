package view

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/gangd/gangd/internal/command/internal/display"
)

// commandLine is a gang's command and labels, divided into terms. A term is an option with its value, or a single word.
type commandLine struct {
	name  string // the gang's
	terms []string
	// shape is the name and the terms without their values. The gangs of a sweep have the same shape.
	shape string
}

// optionName matches the start of a term that is an option or an assignment.
var optionName = regexp.MustCompile(`^(--?\pL[^ =]*|[^ =]+=)`)

// newCommandLine divides text at spaces, even quoted ones, because a sweep may vary a part of a shell's script.
func newCommandLine(name, text string) commandLine {
	line := commandLine{name: name}
	takesValue := false
	for word := range strings.FieldsSeq(text) {
		isOption := word[0] == '-' && optionName.MatchString(word)
		if takesValue && !isOption {
			line.terms[len(line.terms)-1] += " " + word
		} else {
			line.terms = append(line.terms, word)
		}
		takesValue = isOption && !strings.Contains(word, "=")
	}
	shape := []string{name}
	for _, term := range line.terms {
		shape = append(shape, optionName.FindString(term))
	}
	line.shape = strings.Join(shape, " ")
	return line
}

// abbreviator shortens the command lines of a list, so that they still differ.
//
// It first omits the terms that are the same in all lines of a shape, starting with those that are the most frequent
// under the gang's name. A sweep becomes "python train.py ... --lr 3e-4". If the other terms are still too long, it
// shows only the parts of them that vary, as in "3e-4 0.1".
type abbreviator struct {
	// frequency counts each term, keyed by gang name and term.
	frequency map[[2]string]int
	// shared holds, for each shape, what its lines have in common in each term.
	shared map[string][]sharedText
}

// sharedText is the start and end that some terms have in common.
type sharedText struct {
	prefix, suffix string
	varies         bool
}

// omitted stands for the terms that an abbreviation leaves out.
const omitted = "..."

func newAbbreviator(lines []commandLine) abbreviator {
	a := abbreviator{frequency: make(map[[2]string]int), shared: make(map[string][]sharedText)}
	for _, line := range lines {
		for i, term := range line.terms {
			a.frequency[[2]string{line.name, term}]++
			if i == len(a.shared[line.shape]) {
				a.shared[line.shape] = append(a.shared[line.shape], sharedText{prefix: term, suffix: term})
			}
			a.shared[line.shape][i].include(term)
		}
	}
	return a
}

func (s *sharedText) include(term string) {
	s.varies = s.varies || term != s.prefix
	for !strings.HasPrefix(term, s.prefix) {
		s.prefix = s.prefix[:len(s.prefix)-1]
	}
	for !strings.HasSuffix(term, s.suffix) {
		s.suffix = s.suffix[1:]
	}
}

// varyingPart returns a term without the shared start and end. It cuts only at separators, so numbers stay whole.
func (s sharedText) varyingPart(term string) string {
	const separators = ` =/,:_"'`
	term = term[strings.LastIndexAny(s.prefix, separators)+1:]
	if at := strings.IndexAny(s.suffix, separators); at >= 0 {
		return strings.TrimSuffix(term, s.suffix[at:])
	}
	return term
}

// abbreviate returns one of the lines in at most width characters.
func (a abbreviator) abbreviate(line commandLine, width int) string {
	shared := a.shared[line.shape]
	var constant []int
	var varyingParts []string
	for i, term := range line.terms {
		if shared[i].varies {
			varyingParts = append(varyingParts, shared[i].varyingPart(term))
		} else {
			constant = append(constant, i)
		}
	}
	frequency := func(i int) int { return a.frequency[[2]string{line.name, line.terms[i]}] }
	slices.SortFunc(constant, func(i, j int) int { return cmp.Or(frequency(j)-frequency(i), j-i) })
	if len(varyingParts) == 0 && len(constant) > 0 { // the rarest term stays
		rarest := constant[len(constant)-1]
		constant = constant[:len(constant)-1]
		varyingParts = []string{lastCharacters(line.terms[rarest], width)}
	}

	terms := slices.Clone(line.terms)
	for {
		text := joinTerms(terms)
		if utf8.RuneCountInString(text) <= width {
			return text
		}
		if len(constant) == 0 {
			return display.Ellipsis(strings.Join(varyingParts, " "), width)
		}
		terms[constant[0]] = omitted
		constant = constant[1:]
	}
}

// joinTerms joins terms, with one mark for each run of omitted ones.
func joinTerms(terms []string) string {
	bothOmitted := func(a, b string) bool { return a == omitted && b == omitted }
	return strings.Join(slices.CompactFunc(slices.Clone(terms), bothOmitted), " ")
}

// lastCharacters shortens a term to its end, which has the value of an option, or the name of a file.
func lastCharacters(term string, width int) string {
	runes := []rune(term)
	if len(runes) <= width {
		return term
	}
	return omitted + string(runes[len(runes)-width+len(omitted):])
}
