package moderation

import (
	_ "embed"
	"strings"
	"testing"
)

var (
	//go:embed testdata/languages.hcl
	accuracyPolicy string
	//go:embed testdata/prompts.tsv
	accuracyPrompts string
)

// TestPolicy_MeetsDocumentedAccuracy keeps the error counts at or below those in docs/operate/moderation.md#policy. Use -v to list the errors.
func TestPolicy_MeetsDocumentedAccuracy(t *testing.T) {
	const maxMisses, maxFalseAlarms = 14, 12
	rejects := rejectFunc(t, accuracyPolicy)
	total, wrong := make(map[string]int), make(map[string]int)
	for _, line := range strings.Split(strings.TrimSpace(accuracyPrompts), "\n")[1:] {
		fields := strings.Split(line, "\t")
		language := fields[0]
		label := fields[1]
		prompt := fields[2]
		total[label]++
		if rejects("", prompt, "") != (label == "reject") {
			wrong[label]++
			t.Logf("%s: should %s %q", language, label, prompt)
		}
	}
	t.Logf("%d misses of %d, %d false alarms of %d", wrong["reject"], total["reject"], wrong["accept"], total["accept"])
	if wrong["reject"] > maxMisses || wrong["accept"] > maxFalseAlarms {
		t.Errorf("want at most %d misses and %d false alarms", maxMisses, maxFalseAlarms)
	}
}
