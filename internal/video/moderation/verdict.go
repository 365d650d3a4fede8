package moderation

import (
	"cmp"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strings"
)

// Verdict is the result of a review. It is stored with the video, so details are dropped to keep its JSON under 2 KB.
type Verdict struct {
	Flagged    bool     `json:"flagged"`
	Categories []string `json:"categories,omitempty"` // sorted; not empty if Flagged is set
	// Findings lists the violations in the text, and Matches the images that resemble blocked ones.
	Findings []Finding `json:"findings,omitempty"`
	Matches  []Match   `json:"matches,omitempty"`
	// Image is true if the classifier flagged a request for its image, so that rewording its prompt would not help.
	Image bool `json:"image,omitempty"`
	// Scores holds the classifier's scores, from 0 to 1. For several frames, each is the highest.
	Scores map[string]float64 `json:"scores,omitempty"`
	// Policy is a version that changes whenever the applied policy does.
	Policy string `json:"policy"`
	// By lists the checks that ran: text, images or classifier.
	By []string `json:"by"`
	// Frames is how many frames the classifier judged.
	Frames int `json:"frames,omitempty"`
}

// The values of Verdict.By.
const (
	byText       = "text"
	byImages     = "images"
	byClassifier = "classifier"
)

// Limits of a verdict.
const (
	maxVerdictBytes = 2000
	maxDetails      = 16 // for each list
	maxNameBytes    = 60
)

// flag adds a category.
func (v *Verdict) flag(category string) {
	v.Flagged = true
	v.Categories = append(v.Categories, category)
}

// merge adds a classifier's categories and scores to the verdict.
func (v *Verdict) merge(result classification) {
	for _, c := range result.categories {
		v.flag(c)
	}
	for name, score := range result.scores {
		if v.Scores == nil {
			v.Scores = make(map[string]float64)
		}
		v.Scores[name] = max(v.Scores[name], score)
	}
}

// truncated returns the verdict sorted and within its size limit. Categories are dropped last, and the first one
// always stays.
func (v Verdict) truncated() Verdict {
	v.Categories = slices.Clone(v.Categories)
	for i, c := range v.Categories {
		v.Categories[i] = clipped(c)
	}
	slices.Sort(v.Categories)
	v.Categories = firstN(slices.Compact(v.Categories), maxDetails)
	v.Findings = slices.Clone(firstN(v.Findings, maxDetails))
	for i, f := range v.Findings {
		v.Findings[i].Category = clipped(f.Category)
		v.Findings[i].Term = clipped(f.Term)
	}
	v.Matches = firstN(v.Matches, maxDetails)
	names := namesByScore(v.Scores)
	for keep := maxDetails; ; keep-- {
		v.Scores = selectScores(v.Scores, firstN(names, keep))
		v.Findings = firstN(v.Findings, keep)
		v.Matches = firstN(v.Matches, keep)
		if keep < maxDetails/2 {
			v.Categories = firstN(v.Categories, max(1, 2*keep))
		}
		if text, err := json.Marshal(v); keep == 0 || err == nil && len(text) <= maxVerdictBytes {
			return v
		}
	}
}

func firstN[S ~[]T, T any](all S, n int) S { return all[:min(len(all), n)] }

// clipped shortens a name or term, at a character boundary.
func clipped(s string) string {
	if len(s) <= maxNameBytes {
		return s
	}
	return strings.ToValidUTF8(s[:maxNameBytes], "")
}

// namesByScore returns the categories in descending order of score.
func namesByScore(scores map[string]float64) []string {
	return slices.SortedFunc(maps.Keys(scores), func(a, b string) int {
		return cmp.Or(cmp.Compare(scores[b], scores[a]), cmp.Compare(a, b))
	})
}

// selectScores returns the scores of the given categories, rounded to three decimals.
func selectScores(scores map[string]float64, names []string) map[string]float64 {
	out := make(map[string]float64, len(names))
	for _, name := range names {
		out[clipped(name)] = math.Round(scores[name]*1000) / 1000
	}
	return out
}
