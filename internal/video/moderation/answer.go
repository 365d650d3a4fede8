package moderation

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// classification is a classifier's result for one request. The input is flagged if categories is not empty.
type opinion struct {
	categories []string // sorted
	scores     map[string]float64
	// textOnly lists the categories that were not applied to an image.
	textOnly []string
	// ignoredImages is set if no category was applied to an image, and ignoredText if none was applied to a text.
	ignoredImages, ignoredText bool
}

// unnamedCategory is the category of an input that the classifier flagged without naming one.
const unnamed = "other"

// moderationResponse is the response body of POST /v1/moderations.
type answer struct {
	Results []result `json:"results"`
}

type result struct {
	Flagged    *bool           `json:"flagged"`
	Categories map[string]bool `json:"categories"`
	// A null score is treated as absent.
	Scores map[string]*float64 `json:"category_scores"`
	// Applied lists the input types, text or image, that each score covers.
	Applied map[string][]string `json:"category_applied_input_types"`
}

// parseResponse parses a classifier's response. If a category has a threshold, its score alone decides, whether or
// not the classifier flagged it. An incomplete response is an error.
func readAnswer(src []byte, thresholds map[string]float64) (opinion, error) {
	var a answer
	if err := json.Unmarshal(src, &a); err != nil {
		return opinion{}, fmt.Errorf("read the response: %w", err)
	}
	if len(a.Results) == 0 {
		return opinion{}, errors.New("the response has no results")
	}
	o := opinion{scores: make(map[string]float64)}
	for _, r := range a.Results {
		maps.DeleteFunc(r.Scores, func(_ string, score *float64) bool { return score == nil })
		if err := r.check(thresholds); err != nil {
			return opinion{}, err
		}
		o.categories = append(o.categories, r.against(thresholds)...)
		for name, score := range r.Scores {
			o.scores[name] = max(o.scores[name], *score)
		}
	}
	o.textOnly, o.ignoredImages = a.notAppliedTo("image")
	_, o.ignoredText = a.notAppliedTo("text")
	slices.Sort(o.categories)
	o.categories = slices.Compact(o.categories)
	return o, nil
}

// notAppliedTo lists the categories whose scores do not cover an input type.
func (a answer) notAppliedTo(input string) (categories []string, all bool) {
	covered := make(map[string]bool)
	for _, r := range a.Results {
		for name, types := range r.Applied {
			covered[name] = covered[name] || slices.Contains(types, input)
		}
	}
	total := len(covered)
	maps.DeleteFunc(covered, func(_ string, applied bool) bool { return applied })
	return slices.Sorted(maps.Keys(covered)), total > 0 && total == len(covered)
}

func (r result) check(thresholds map[string]float64) error {
	if r.Flagged == nil {
		return errors.New("the response has no flagged field")
	}
	for _, name := range slices.Sorted(maps.Keys(r.Scores)) {
		if score := *r.Scores[name]; score < 0 || score > 1 {
			return fmt.Errorf("the response has the score %g for %.60q: want 0 to 1", score, name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(thresholds)) {
		if _, scored := r.Scores[name]; !scored {
			return fmt.Errorf("the response has no score for %q: remove that threshold, or correct its name", name)
		}
	}
	return nil
}

// flaggedCategories returns the categories that a result flags, after applying the thresholds.
func (r result) against(thresholds map[string]float64) []string {
	var out []string
	for name, threshold := range thresholds {
		if *r.Scores[name] >= threshold {
			out = append(out, name)
		}
	}
	named := false
	for name, flagged := range r.Categories {
		named = named || flagged
		if _, overruled := thresholds[name]; flagged && !overruled {
			out = append(out, name)
		}
	}
	if decided := len(thresholds) > 0 && len(thresholds) == len(r.Scores); *r.Flagged && !named && !decided {
		out = append(out, unnamed)
	}
	return out
}
