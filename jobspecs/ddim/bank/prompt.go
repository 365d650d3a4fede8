package bank

import (
	"slices"
	"strings"
	"unicode"
)

// MaxPrompt is the maximum length of a prompt in bytes. Parse ignores the rest.
const MaxPrompt = 4096

// Query holds a prompt's preferences for each attribute. A value without an entry was not mentioned.
type Query struct {
	Shapes  map[Shape]float64 // positive if wanted, negative if avoided
	Colors  map[Color]float64
	Motions map[Motion]float64
	Scenes  map[Scene]float64
	Lights  map[Light]float64
	Tints   map[Tint]float64

	// ImageColors holds the dominant colors of the input image. They are preferred if the prompt names no color.
	ImageColors []Color

	// mentionsStars is set if the prompt has the word "stars". That word is a shape in "two stars spin", but means
	// night in "a boat under the stars".
	mentionsStars bool

	// Unknown lists the words that are neither in the vocabulary nor fillers, in order and without duplicates.
	Unknown []string
}

// meaning is the attribute value that a word stands for. Exactly one of the pointers is set.
type meaning struct {
	shape  *Shape
	color  *Color
	motion *Motion
	scene  *Scene
	light  *Light
}

// maxColorGap is how many words may stand between a color and the noun that it modifies ("a red and shiny ball").
const maxColorGap = 2

// Parse reads a prompt and a negative prompt. A color applies to the noun that closely follows it: to the shape, or
// to the scene as its tint. A color without such a noun applies to the shape.
func Parse(prompt, negative string) Query {
	q := Query{
		Shapes: map[Shape]float64{}, Colors: map[Color]float64{}, Motions: map[Motion]float64{},
		Scenes: map[Scene]float64{}, Lights: map[Light]float64{}, Tints: map[Tint]float64{},
	}
	q.read(prompt, +1)
	q.read(negative, -1)
	q.resolveStars()
	return q
}

// HasKnownWord reports whether a prompt or negative prompt has a word of the vocabulary. If not, it has no effect.
func HasKnownWord(text string) bool {
	return slices.ContainsFunc(words(text), func(word string) bool {
		_, known := lookup(word)
		return known
	})
}

// resolveStars treats "stars" as scenery if the prompt names another shape.
func (q *Query) resolveStars() {
	others := len(q.Shapes)
	if q.Shapes[Star] > 0 {
		others--
	}
	if !q.mentionsStars || q.Shapes[Star] <= 0 || others == 0 {
		return
	}
	delete(q.Shapes, Star)
	if anyWanted(q.Scenes) {
		q.Lights[Night]++
	} else {
		q.Scenes[Space]++
	}
}

// read adds the words of a text to the query. sign is +1 for the prompt, and -1 for the negative prompt.
func (q *Query) read(text string, sign float64) {
	var color *Color // the last color word, until it is bound to a noun
	wordsSinceColor := 0
	bindColorToShape := func() {
		if color != nil {
			q.Colors[*color] += sign
			color = nil
		}
	}
	for _, word := range words(text) {
		if word == clauseEnd {
			bindColorToShape()
			continue
		}
		q.mentionsStars = q.mentionsStars || word == "stars" && sign > 0
		m, known := lookup(word)
		wordsSinceColor++
		if wordsSinceColor > maxColorGap+1 {
			bindColorToShape()
		}
		switch {
		case !known:
			if !fillers[word] && !slices.Contains(q.Unknown, word) {
				q.Unknown = append(q.Unknown, word)
			}
		case m.color != nil:
			bindColorToShape()
			color = m.color
			wordsSinceColor = 0
		case m.shape != nil:
			q.Shapes[*m.shape] += sign
			bindColorToShape()
		case m.scene != nil:
			q.Scenes[*m.scene] += sign
			if color != nil {
				if *color != naturalColor[*m.scene] {
					q.Tints[TintOf(*color)] += sign
				}
				color = nil
			}
		case m.motion != nil:
			q.Motions[*m.motion] += sign
		case m.light != nil:
			q.Lights[*m.light] += sign
		}
	}
	bindColorToShape()
}

// clauseEnd represents punctuation in the output of words. A color does not apply across it.
const clauseEnd = "."

// words splits a text into lowercase words, with clauseEnd in place of punctuation.
func words(text string) []string {
	if len(text) > MaxPrompt {
		text = text[:MaxPrompt]
	}
	spaced := strings.Map(func(r rune) rune {
		switch {
		case unicode.IsLetter(r), strings.ContainsRune(clauseEnd, r):
			return unicode.ToLower(r)
		case strings.ContainsRune(",;:!?", r):
			return rune(clauseEnd[0])
		}
		return ' '
	}, text)
	return strings.Fields(strings.ReplaceAll(spaced, clauseEnd, " "+clauseEnd+" "))
}

// lookup finds a word, or its stem without a plural or verb ending.
func lookup(word string) (meaning, bool) {
	for _, stem := range stems(word) {
		if m, ok := vocabulary[stem]; ok {
			return m, true
		}
	}
	return meaning{}, false
}

// stems returns the word itself, followed by its possible stems.
func stems(word string) []string {
	out := []string{word}
	for _, e := range []struct{ ending, instead string }{
		{"ies", "y"}, {"es", ""}, {"es", "e"}, {"s", ""}, {"ing", ""}, {"ing", "e"}, {"ed", ""}, {"ed", "e"}, {"ish", ""}, {"ish", "e"}, {"y", ""},
	} {
		stem, found := strings.CutSuffix(word, e.ending)
		if !found || len(stem) < 2 {
			continue
		}
		out = append(out, stem+e.instead)
		if n := len(stem); n > 2 && stem[n-1] == stem[n-2] { // a doubled consonant, as in "spinning"
			out = append(out, stem[:n-1])
		}
	}
	return out
}
