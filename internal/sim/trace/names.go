package trace

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/unicode/norm"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// decode converts a cell to normalized UTF-8. It reads invalid UTF-8 as Windows-1252, and replaces full-width
// characters with their ordinary forms.
func decode(cell string) string {
	if !utf8.ValidString(cell) {
		cell, _ = charmap.Windows1252.NewDecoder().String(cell) // this decoder accepts every byte, so it cannot fail
	}
	return norm.NFKC.String(cell)
}

var notInLabel = regexp.MustCompile(`[^A-Za-z0-9._/-]+`)

// toLabel converts free text to a valid name. If it has to change the text, it appends a hash, which keeps different
// texts apart. The result is the same in every run, so a cluster file can use the name.
func toLabel(text string) string {
	if text == "" || gang.IsLabel(text) {
		return text
	}
	stem := strings.Trim(notInLabel.ReplaceAllString(text, "-"), "-")
	sum := sha256.Sum256([]byte(text))
	return strings.TrimPrefix(fmt.Sprintf("%.*s-%x", gang.MaxLabelLen-9, stem, sum[:4]), "-")
}

// Warnings reports an empty trace, models without a load time, and tenants and models whose names differ only in case,
// within the trace or from the configuration.
func (t *Trace) Warnings(rules *scheduler.Config) []string {
	if len(t.Jobs) == 0 {
		return []string{"Warning: the trace has no jobs, so there is nothing to simulate. Check the dates and filters of its export."}
	}
	var tenants, models []string
	for _, tenant := range rules.Tenants {
		tenants = append(tenants, tenant.Name)
	}
	for _, model := range rules.Models {
		models = append(models, model.Name)
	}
	for i := range t.Jobs {
		tenants = append(tenants, t.Jobs[i].Tenant)
		models = append(models, t.Jobs[i].Model)
	}
	return slices.Concat(caseConflicts("tenants", tenants), caseConflicts("models", models), LoadTimeWarning(t.modelsWithoutLoadTime(rules), "the cluster file"))
}

func caseConflicts(kind string, names []string) []string {
	slices.Sort(names)
	var pairs []string
	seen := make(map[string]string)
	for _, name := range slices.Compact(names) {
		if other, ok := seen[strings.ToLower(name)]; ok {
			pairs = append(pairs, fmt.Sprintf("%q and %q", other, name))
		}
		seen[strings.ToLower(name)] = name
	}
	return listNote("Warning: these differ only in case, and count as separate "+kind, pairs)
}

// tierNamed returns the configuration's spelling of a tier.
func tierNamed(name string, rules *scheduler.Config) string {
	match := name
	for _, t := range rules.Tiers {
		if t.Name == name {
			return name
		}
		if strings.EqualFold(t.Name, name) {
			match = t.Name
		}
	}
	return match
}
