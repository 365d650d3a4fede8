package view

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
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
// shows only the parts of them that vary, as in "3e-4 0.1", and again omits the most frequent first.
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
	var constant, varying []int
	parts := make([]string, len(line.terms))
	for _, i := range a.mostFrequentFirst(line) {
		if shared[i].varies {
			varying = append(varying, i)
			parts[i] = shared[i].varyingPart(line.terms[i])
		} else {
			constant = append(constant, i)
		}
	}
	if len(varying) == 0 { // the rarest term stays instead
		last := len(constant) - 1
		varying = constant[last:]
		constant = constant[:last]
		parts[varying[0]] = line.terms[varying[0]]
	}
	if text, fits := omitUntilFits(slices.Clone(line.terms), constant, width); fits {
		return text
	}
	last := len(varying) - 1
	if text, fits := omitUntilFits(parts, varying[:last], width); fits {
		return text
	}
	return lastCharacters(parts[varying[last]], width)
}

// mostFrequentFirst returns the indexes of a line's terms. Of equally frequent terms, the later one comes first.
func (a abbreviator) mostFrequentFirst(line commandLine) []int {
	order := make([]int, len(line.terms))
	frequencies := make([]int, len(line.terms))
	for i, term := range line.terms {
		order[i] = i
		frequencies[i] = a.frequency[[2]string{line.name, term}]
	}
	slices.SortFunc(order, func(i, j int) int { return cmp.Or(frequencies[j]-frequencies[i], j-i) })
	return order
}

// omitUntilFits overwrites the terms at the given indexes, in order, until the joined terms fit the width.
func omitUntilFits(terms []string, order []int, width int) (text string, fits bool) {
	text = joinTerms(terms)
	for _, i := range order {
		if utf8.RuneCountInString(text) <= width {
			break
		}
		terms[i] = omitted
		text = joinTerms(terms)
	}
	return text, utf8.RuneCountInString(text) <= width
}

// joinTerms joins the terms that are not empty, with one mark for each run of omitted ones.
func joinTerms(terms []string) string {
	bothOmitted := func(a, b string) bool { return a == omitted && b == omitted }
	shown := slices.DeleteFunc(slices.Clone(terms), func(term string) bool { return term == "" })
	return strings.Join(slices.CompactFunc(shown, bothOmitted), " ")
}

// lastCharacters shortens a term to its end, which has the value of an option, or the name of a file.
func lastCharacters(term string, width int) string {
	runes := []rune(term)
	if len(runes) <= width {
		return term
	}
	return omitted + string(runes[len(runes)-width+len(omitted):])
}
