package bank

import (
	"math"
	"slices"
	"testing"
)

func TestSelect_PicksTheClipThatThePromptDescribes(t *testing.T) {
	for _, c := range []struct {
		prompt, negative string
		want             Clip // the variant is not compared
	}{
		{"a red ball bounces over a blue sea", "", Clip{Shape: Ball, Color: Red, Motion: Bounce, Scene: Sea}},
		{"Two yellow stars spinning in space!", "", Clip{Shape: Star, Color: Yellow, Motion: Spin, Scene: Space}},
		{"a small wooden boat sails on the ocean at sunset", "", Clip{Shape: Boat, Color: Brown, Motion: Drift, Scene: Sea, Light: Sunset}},
		{"a white gull is flying over the forest", "", Clip{Shape: Bird, Color: White, Motion: Fly, Scene: Forest}},
		{"the balloon rises from a meadow; it is orange", "", Clip{Shape: Balloon, Color: Orange, Motion: Rise, Scene: Meadow}},
		{"a green cube rolls along the street at night", "", Clip{Shape: Box, Color: Green, Motion: Roll, Scene: City, Light: Night}},
		{"a purple ring rolling on a pink desert", "", Clip{Shape: Ring, Color: Purple, Motion: Roll, Scene: Desert, Tint: TintOf(Pink)}},
		{"hearts falling onto snowy mountains, red hearts", "", Clip{Shape: Heart, Color: Red, Motion: Fall, Scene: Snow}},
		{"a white boat drifting under the stars on a sea", "", Clip{Shape: Boat, Color: White, Motion: Drift, Scene: Sea, Light: Night}},
		{"a pink bird flies among stars", "", Clip{Shape: Bird, Color: Pink, Motion: Fly, Scene: Space}},
		{"a red, shiny ball rolls, snow", "", Clip{Shape: Ball, Color: Red, Motion: Roll, Scene: Snow}},
		{"a teal rocket launches in the city", "day", Clip{Shape: Rocket, Color: Teal, Motion: Rise, Scene: City, Light: Sunset}},
	} {
		q := Parse(c.prompt, c.negative)
		got := q.Select(7, 1)[0].Clip
		got.Variant = 0
		if c.negative == "day" && got.Light != Day { // any light other than day is correct
			got.Light = c.want.Light
		}
		if got != c.want {
			t.Errorf("prompt %q, negative prompt %q: got %v, want %v", c.prompt, c.negative, got, c.want)
		}
		if len(q.Unknown) > 0 {
			t.Errorf("%q: unknown words %q", c.prompt, q.Unknown)
		}
	}
}

func TestSelect_AvoidsTheNegativePrompt(t *testing.T) {
	q := Parse("a ball", "red, sea")
	for _, w := range q.Select(3, MaxClips) {
		if w.Color == Red || w.Scene == Sea || w.Shape != Ball {
			t.Errorf("Select picked %v, which contradicts the prompts", w.Clip)
		}
	}
}

// The input image's colors are preferred only if the prompt names no color.
func TestSelect_PrefersTheImagesColors(t *testing.T) {
	blue, grey := inks[Blue], inks[Grey]
	var picture []float32
	for i := range 100 {
		c := grey
		if i < 30 {
			c = blue
		}
		picture = append(picture, float32(c.r), float32(c.g), float32(c.b))
	}
	for prompt, want := range map[string]Color{"a ball": Blue, "a red ball": Red} {
		q := Parse(prompt, "")
		q.ImageColors = ColorsOf(picture)
		if got := q.Select(7, 1)[0].Clip; got.Color != want || got.Shape != Ball {
			t.Errorf("prompt %s with the image colors %v: Select picked %v", prompt, q.ImageColors, got)
		}
	}
	if all := ColorsOf(picture[90:]); !slices.Equal(all, []Color{Grey}) {
		t.Errorf("the colors of a grey image are %v, want only grey", all)
	}
}

func TestParse_ListsUnknownWordsAndKeepsThePriorBroad(t *testing.T) {
	q := Parse("a frobnicating wombat, frobnicating", "quux")
	if want := []string{"frobnicating", "wombat", "quux"}; !slices.Equal(q.Unknown, want) {
		t.Errorf("unknown words %q, want %q", q.Unknown, want)
	}
	scenes := map[Scene]bool{}
	shapes := map[Shape]bool{}
	for seed := range uint64(4) {
		for _, w := range q.Select(seed, MaxClips) {
			scenes[w.Scene] = true
			shapes[w.Shape] = true
		}
	}
	if len(scenes) < 4 || len(shapes) < 6 {
		t.Errorf("a prompt of unknown words selects only %d scenes and %d shapes, want at least 4 and 6", len(scenes), len(shapes))
	}
}

func TestSelect_ReturnsADeterministicDistribution(t *testing.T) {
	q := Parse("a red ball bounces over a blue sea", "")
	first := q.Select(7, 24)
	if !slices.Equal(first, q.Select(7, 24)) {
		t.Error("two calls of Select with the same seed differ")
	}
	total := 0.0
	wanted := 0.0
	for i, w := range first {
		if i > 0 && w.LogPrior > first[i-1].LogPrior {
			t.Errorf("clip %d has a larger prior than the clip before it", i)
		}
		p := math.Exp(w.LogPrior)
		total += p
		if w.Shape == Ball && w.Color == Red && w.Motion == Bounce && w.Scene == Sea {
			wanted += p
		}
	}
	if math.Abs(total-1) > 1e-12 || wanted < 0.99 {
		t.Errorf("the priors sum to %v, and those of matching clips to %v; want 1, and at least 0.99", total, wanted)
	}
}

// A word with two meanings causes a panic when the vocabulary is built. A word that lookup cannot find because of
// stemming would go unnoticed without this test.
func TestLookup_FindsEveryWordOfTheVocabulary(t *testing.T) {
	for word, want := range vocabulary {
		if got, ok := lookup(word); !ok || got != want {
			t.Errorf("lookup(%q) does not return the word's meaning", word)
		}
	}
	for _, word := range []string{"balls", "ponies", "bouncing", "bounced", "spinning", "bounces", "gliding", "bluish", "buildings"} {
		if _, ok := lookup(word); ok == (word == "ponies") {
			t.Errorf("lookup(%q) reports found = %v, want the opposite", word, ok)
		}
	}
}
