// Package spelling finds the name that a user meant to type.
package spelling

import (
	"cmp"
	"slices"
	"strings"

	"github.com/agext/levenshtein"
)

// maxEdits is the largest number of changed, added or missing letters that counts as a typing error.
const maxEdits = 2

// Closest returns the name that word most likely misspells, or "" if none is similar. It ignores case, and prefers a
// name with the same letters in another order, so that "gpsu" means "gpus" rather than "gpu".
func Closest(word string, names []string) string {
	word = strings.ToLower(word)
	edits := func(name string) int { return levenshtein.Distance(word, strings.ToLower(name), nil) }
	similar := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return edits(name) > min(maxEdits, len(word)/2) })
	if len(similar) == 0 {
		return ""
	}
	for _, name := range similar {
		if slices.Equal(sortedLetters(word), sortedLetters(strings.ToLower(name))) {
			return name
		}
	}
	return slices.MinFunc(similar, func(a, b string) int { return cmp.Compare(edits(a), edits(b)) })
}

func sortedLetters(word string) []rune { return slices.Sorted(slices.Values([]rune(word))) }
