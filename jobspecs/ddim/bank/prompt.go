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

	// starry is set if the prompt has the word "stars", which is a shape in "two stars spin", but means night in "a
	// boat under the stars".
	starry bool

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

// reach is how many words may stand between a color and the noun that it modifies ("a red and shiny ball").
const reach = 2

// Parse reads a prompt and a negative prompt. A color applies to the noun that closely follows it: to the shape, or
// to the scene as its tint. A color without such a noun applies to the shape.
func Parse(prompt, negative string) Query {
	q := Query{
		Shapes: map[Shape]float64{}, Colors: map[Color]float64{}, Motions: map[Motion]float64{},
		Scenes: map[Scene]float64{}, Lights: map[Light]float64{}, Tints: map[Tint]float64{},
	}
	q.read(prompt, +1)
	q.read(negative, -1)
	q.settleStars()
	return q
}

// HasKnownWord reports whether a prompt or negative prompt has a word of the vocabulary. If not, it has no effect.
func HasKnownWord(text string) bool {
	return slices.ContainsFunc(words(text), func(word string) bool {
		_, known := lookup(word)
		return known
	})
}

// settleStars treats "stars" as scenery if the prompt names another shape.
func (q *Query) settleStars() {
	others := len(q.Shapes)
	if q.Shapes[Star] > 0 {
		others--
	}
	if !q.starry || q.Shapes[Star] <= 0 || others == 0 {
		return
	}
	delete(q.Shapes, Star)
	if anyWanted(q.Scenes) {
		q.Lights[Night]++
	} else {
		q.Scenes[Space]++
	}
}

func (q *Query) read(text string, sign float64) {
	var color *Color // seen, not yet bound to a noun
	age := 0
	bind := func() {
		if color != nil {
			q.Colors[*color] += sign
			color = nil
		}
	}
	for _, word := range words(text) {
		if word == clauseEnd {
			bind()
			continue
		}
		q.starry = q.starry || word == "stars" && sign > 0
		m, known := lookup(word)
		age++
		if age > reach+1 {
			bind()
		}
		switch {
		case !known:
			if !fillers[word] && !slices.Contains(q.Unknown, word) {
				q.Unknown = append(q.Unknown, word)
			}
		case m.color != nil:
			bind()
			color = m.color
			age = 0
		case m.shape != nil:
			q.Shapes[*m.shape] += sign
			bind()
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
	bind()
}

// clauseEnd represents punctuation in the output of words. A color does not apply across it.
const clauseEnd = "."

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
		if n := len(stem); n > 2 && stem[n-1] == stem[n-2] { // spinning, spin
			out = append(out, stem[:n-1])
		}
	}
	return out
}
