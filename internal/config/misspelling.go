package config

import (
	"fmt"
	"regexp"

	"github.com/gangd/gangd/internal/spelling"
)

// hclSuggestion matches an HCL diagnostic that quotes an unknown name, and ends by suggesting another.
var hclSuggestion = regexp.MustCompile(`^([^"]*"([^"]*)"[^"]*) Did you mean "[^"]*"\?$`)

// improveSuggestion replaces the suggestion in a diagnostic about an unknown name. HCL suggests the first name that is
// roughly similar, such as "cpu" for "gpsu", rather than the closest.
func improveSuggestion(detail string, attributes []attribute, blocks []blockSchema) string {
	match := hclSuggestion.FindStringSubmatch(detail)
	if match == nil {
		return detail
	}
	var names []string
	for _, a := range attributes {
		if !a.refused {
			names = append(names, a.name)
		}
	}
	for _, block := range blocks {
		if !block.refused {
			names = append(names, block.kind)
		}
	}
	closest := spelling.Closest(match[2], names)
	if closest == "" {
		return match[1]
	}
	return fmt.Sprintf("%s Did you mean %q?", match[1], closest)
}
