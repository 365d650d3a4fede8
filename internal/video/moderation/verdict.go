package moderation

import (
	"cmp"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strings"
)

// Verdict is what was found. It is kept with the video: its JSON has less than 2 KB, for which
// details are left out where there are many.
type Verdict struct {
	Flagged    bool     `json:"flagged"`
	Categories []string `json:"categories,omitempty"` // sorted; at least one where it is flagged
	// Findings are parts of the text, Matches pictures that look like known images.
	Findings []Finding `json:"findings,omitempty"`
	Matches  []Match   `json:"matches,omitempty"`
	// Image is true if the classifier flagged a request for its image, so that rewording its prompt would not help.
	Image bool `json:"image,omitempty"`
	// Scores are the classifier's, from 0 to 1; of several frames the highest.
	Scores map[string]float64 `json:"scores,omitempty"`
	// Policy changes whenever what is held against videos does.
	Policy string `json:"policy"`
	// By names who has looked: text, images, classifier.
	By []string `json:"by"`
	// Frames is how many frames the classifier judged.
	Frames int `json:"frames,omitempty"`
}

// Who looks.
const (
	byText       = "text"
	byImages     = "images"
	byClassifier = "classifier"
)

// Limits of a verdict.
const (
	maxVerdictBytes = 2000
	maxDetails      = 16 // of each kind
	maxNameBytes    = 60
)

// flag adds a category.
func (v *Verdict) flag(category string) {
	v.Flagged = true
	v.Categories = append(v.Categories, category)
}

// heed takes in what the classifier says.
func (v *Verdict) heed(o opinion) {
	for _, c := range o.categories {
		v.flag(c)
	}
	for name, score := range o.scores {
		if v.Scores == nil {
			v.Scores = make(map[string]float64)
		}
		v.Scores[name] = max(v.Scores[name], score)
	}
}

// fitted is a verdict in order and of bounded size. Categories are the last to go, and the first of
// them stays.
func (v Verdict) fitted() Verdict {
	v.Categories = slices.Clone(v.Categories)
	for i, c := range v.Categories {
		v.Categories[i] = clipped(c)
	}
	slices.Sort(v.Categories)
	v.Categories = first(slices.Compact(v.Categories), maxDetails)
	v.Findings = slices.Clone(first(v.Findings, maxDetails))
	for i, f := range v.Findings {
		v.Findings[i].Category = clipped(f.Category)
		v.Findings[i].Term = clipped(f.Term)
	}
	v.Matches = first(v.Matches, maxDetails)
	names := highest(v.Scores)
	for keep := maxDetails; ; keep-- {
		v.Scores = some(v.Scores, first(names, keep))
		v.Findings = first(v.Findings, keep)
		v.Matches = first(v.Matches, keep)
		if keep < maxDetails/2 {
			v.Categories = first(v.Categories, max(1, 2*keep))
		}
		if text, err := json.Marshal(v); keep == 0 || err == nil && len(text) <= maxVerdictBytes {
			return v
		}
	}
}

func first[S ~[]T, T any](all S, n int) S { return all[:min(len(all), n)] }

// clipped shortens a name or term, between two letters.
func clipped(s string) string {
	if len(s) <= maxNameBytes {
		return s
	}
	return strings.ToValidUTF8(s[:maxNameBytes], "")
}

// highest lists the names of scores, the highest score first.
func highest(scores map[string]float64) []string {
	return slices.SortedFunc(maps.Keys(scores), func(a, b string) int {
		return cmp.Or(cmp.Compare(scores[b], scores[a]), cmp.Compare(a, b))
	})
}

// some are the scores of these names, to three digits.
func some(scores map[string]float64, names []string) map[string]float64 {
	out := make(map[string]float64, len(names))
	for _, name := range names {
		out[clipped(name)] = math.Round(scores[name]*1000) / 1000
	}
	return out
}
