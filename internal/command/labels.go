package command

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// labelFlag collects repeated KEY=VALUE flags.
type labelFlag map[string]string

func (l labelFlag) String() string { return labelsText(l) }

func (l labelFlag) Set(text string) error {
	key, value, ok := strings.Cut(text, "=")
	if !ok {
		return errors.New("expected KEY=VALUE")
	}
	l[key] = value
	return gang.CheckLabels(l)
}

func labelsText(labels map[string]string) string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		pairs = append(pairs, key+"="+labels[key])
	}
	return strings.Join(pairs, ", ")
}
