package bank

import (
	"cmp"
	"math"
	"slices"
)

const (
	// The prior is a product over the attributes. A clip gets a log penalty for each attribute that differs from the
	// prompt. With a penalty of 8, about one video in a thousand has one wrong attribute.
	mismatchPenalty = 8.0

	// For an attribute that the prompt does not mention, the shape's usual values are mildly preferred.
	unusualPenalty = 3.0

	// MaxClips limits the clips that Select returns, and so the memory and time of a run.
	MaxClips = 64
)

// Weighted is a clip with its share of the prior.
type Weighted struct {
	Clip
	LogPrior float64 // the log of the share; the shares that one Select returns sum to 1
}

// Select returns the n clips with the largest prior, largest first. The order of clips with equal prior depends only
// on the seed, so a vague prompt draws on a different part of the bank for each seed.
func (q Query) Select(seed uint64, n int) []Weighted {
	n = max(1, min(n, MaxClips))
	var best []candidate // the best candidates so far, sorted
	looks := q.looks()
	for _, theme := range q.themes() {
		for _, look := range looks {
			w := theme.withLook(look)
			if len(best) == n && w.LogPrior < best[n-1].LogPrior {
				continue
			}
			c := candidate{w, mix64(seed ^ w.key()*0x9E3779B97F4A7C15)}
			if len(best) == n && compareCandidates(c, best[n-1]) > 0 {
				continue
			}
			at, _ := slices.BinarySearchFunc(best, c, compareCandidates)
			best = slices.Insert(best, at, c)[:min(n, len(best)+1)]
		}
	}
	var picked []Weighted
	for _, c := range best {
		picked = append(picked, c.Weighted)
	}
	total := 0.0
	for _, w := range picked {
		total += math.Exp(w.LogPrior - picked[0].LogPrior)
	}
	norm := picked[0].LogPrior + math.Log(total)
	for i := range picked {
		picked[i].LogPrior -= norm
	}
	return picked
}

// candidate is a clip with a random key that breaks ties between equal priors.
type candidate struct {
	Weighted
	tieBreaker uint64
}

// compareCandidates orders candidates by descending prior, and then by ascending tieBreaker.
func compareCandidates(a, b candidate) int {
	return cmp.Or(cmp.Compare(b.LogPrior, a.LogPrior), cmp.Compare(a.tieBreaker, b.tieBreaker), cmp.Compare(a.key(), b.key()))
}

// A theme is a clip's shape, motion and scene. A look is its color, light, tint and variant. A clip's log prior is
// the sum of those of its theme and its look. The bank consists of all such pairs, and is too large to list in memory
// on every rank of every gang.

// withLook combines a theme and a look into a clip.
func (theme Weighted) withLook(look Weighted) Weighted {
	look.Shape = theme.Shape
	look.Motion = theme.Motion
	look.Scene = theme.Scene
	look.LogPrior += theme.LogPrior
	return look
}

// themes returns all combinations of shape, motion and scene, with their unnormalized log priors.
func (q Query) themes() []Weighted {
	var all []Weighted
	for c := (Clip{}); c.Shape < shapeCount; c.Shape++ {
		shape := penalty(q.Shapes, c.Shape)
		for c.Motion = 0; c.Motion < motionCount; c.Motion++ {
			motion := penaltyWithUsual(q.Motions, c.Motion, usualMotions[c.Shape])
			for c.Scene = 0; c.Scene < sceneCount; c.Scene++ {
				scene := penaltyWithUsual(q.Scenes, c.Scene, usualScenes[c.Shape])
				all = append(all, Weighted{c, -(shape + motion + scene)})
			}
		}
	}
	return all
}

// looks returns the candidate combinations of color, light, tint and variant, with their unnormalized log priors.
// Lights and tints are considered only if they are mentioned, so that no video gets a purple night by chance.
func (q Query) looks() []Weighted {
	lights := []Light{Day}
	tints := []Tint{NoTint}
	for l := Sunset; l < lightCount; l++ {
		if q.Lights[l] > 0 || q.Lights[Day] < 0 {
			lights = append(lights, l)
		}
	}
	for t := TintOf(Red); t <= TintOf(Black); t++ {
		if q.Tints[t] > 0 {
			tints = append(tints, t)
		}
	}
	var all []Weighted
	for c := (Clip{}); c.Color < colorCount; c.Color++ {
		color := penaltyWithUsual(q.Colors, c.Color, q.ImageColors)
		for _, c.Light = range lights {
			light := penalty(q.Lights, c.Light)
			for _, c.Tint = range tints {
				tint := penalty(q.Tints, c.Tint)
				for c.Variant = range variantCount {
					all = append(all, Weighted{c, -(color + light + tint)})
				}
			}
		}
	}
	return all
}

// penalty returns the log penalty of an attribute's value. It is 0 if the prompt asks for the value. It is also 0 if
// the prompt asks for no value of the attribute, and the negative prompt does not name this one.
func penalty[T comparable](wants map[T]float64, value T) float64 {
	if wants[value] < 0 {
		return mismatchPenalty
	}
	if wants[value] > 0 || !anyWanted(wants) {
		return 0
	}
	return mismatchPenalty
}

// penaltyWithUsual is like penalty, but if the prompt asks for no value, it mildly penalizes those that are not in usual.
func penaltyWithUsual[T comparable](wants map[T]float64, value T, usual []T) float64 {
	p := penalty(wants, value)
	if p == 0 && !anyWanted(wants) && len(usual) > 0 && !slices.Contains(usual, value) {
		return unusualPenalty
	}
	return p
}

func anyWanted[T comparable](wants map[T]float64) bool {
	for _, w := range wants {
		if w > 0 {
			return true
		}
	}
	return false
}

// key returns a number that is unique to the clip within the bank.
func (c Clip) key() uint64 {
	k := uint64(c.Shape)
	k = k*uint64(colorCount) + uint64(c.Color)
	k = k*uint64(motionCount) + uint64(c.Motion)
	k = k*uint64(sceneCount) + uint64(c.Scene)
	k = k*uint64(lightCount) + uint64(c.Light)
	k = k*uint64(colorCount+1) + uint64(c.Tint)
	return k*variantCount + uint64(c.Variant)
}
