package moderation

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// classification is a classifier's result for one request. The input is flagged if categories is not empty.
type classification struct {
	categories []string // sorted
	scores     map[string]float64
	// textOnlyOnce lists the categories that were not applied to an image.
	textOnly []string
	// ignoredImages is set if no category was applied to an image, and ignoredText if none was applied to a text.
	ignoredImages, ignoredText bool
}

// unnamedCategory is the category of an input that the classifier flagged without naming one.
const unnamedCategory = "other"

// moderationResponse is the response body of POST /v1/moderations.
type moderationResponse struct {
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
func parseResponse(src []byte, thresholds map[string]float64) (classification, error) {
	var response moderationResponse
	if err := json.Unmarshal(src, &response); err != nil {
		return classification{}, fmt.Errorf("read the response: %w", err)
	}
	if len(response.Results) == 0 {
		return classification{}, errors.New("the response has no results")
	}
	c := classification{scores: make(map[string]float64)}
	for _, r := range response.Results {
		maps.DeleteFunc(r.Scores, func(_ string, score *float64) bool { return score == nil })
		if err := r.check(thresholds); err != nil {
			return classification{}, err
		}
		c.categories = append(c.categories, r.flaggedCategories(thresholds)...)
		for name, score := range r.Scores {
			c.scores[name] = max(c.scores[name], *score)
		}
	}
	c.textOnly, c.ignoredImages = response.notAppliedTo("image")
	_, c.ignoredText = response.notAppliedTo("text")
	slices.Sort(c.categories)
	c.categories = slices.Compact(c.categories)
	return c, nil
}

// notAppliedTo returns the categories whose scores do not cover an input type, and reports whether those are all categories.
func (m moderationResponse) notAppliedTo(input string) (categories []string, all bool) {
	covered := make(map[string]bool)
	for _, r := range m.Results {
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
func (r result) flaggedCategories(thresholds map[string]float64) []string {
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
		out = append(out, unnamedCategory)
	}
	return out
}
