package docs

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

const (
	alertRules = "../terraform/monitoring/alerts.yml"
	alertTests = "../terraform/monitoring/testdata/alerts_test.yml"
	runbooks   = "operate/runbooks.md"

	// maxRunbookLines keeps a runbook on one screen.
	maxRunbookLines = 40
)

func TestAlertsPassPromtool(t *testing.T) {
	for _, args := range [][]string{{"check", "rules", alertRules}, {"test", "rules", alertTests}} {
		if out, err := exec.CommandContext(t.Context(), "promtool", args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %v (from .tools/packages test): %v\n%s", args, err, out)
		}
	}
}

func readText(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// sections splits a text at a marker, and indexes each part by the rest of the marker's line.
func sections(t *testing.T, name, marker string) map[string]string {
	t.Helper()
	found := make(map[string]string)
	for _, section := range strings.Split(readText(t, name), marker)[1:] {
		title, body, _ := strings.Cut(section, "\n")
		found[title] = body
	}
	if len(found) == 0 {
		t.Fatalf("%s has no %q", name, marker)
	}
	return found
}

func TestEachAlertHasATest(t *testing.T) {
	tests := readText(t, alertTests)
	for name := range sections(t, alertRules, "- alert: ") {
		if strings.Count(tests, "alertname: "+name) < 2 {
			t.Errorf("%s needs a quiet and a firing case in %s", name, alertTests)
		}
	}
}

func TestEachAlertHasItsOwnRunbook(t *testing.T) {
	rules := sections(t, alertRules, "- alert: ")
	books := sections(t, runbooks, "\n## ")
	for name := range books {
		if rules[name] == "" {
			t.Errorf("%s has the section %q, which is not an alert", runbooks, name)
		}
	}
	for name, rule := range rules {
		if link := "runbook: docs/" + runbooks + "#" + strings.ToLower(name); !strings.Contains(rule, link+"\n") {
			t.Errorf("%s needs the annotation %q", name, link)
		}
		book, found := books[name]
		if !found {
			t.Errorf("%s has no section %s", runbooks, name)
			continue
		}
		if lines := strings.Count(book, "\n"); lines > maxRunbookLines {
			t.Errorf("the runbook of %s has %d lines; the limit is %d", name, lines, maxRunbookLines)
		}
		unwrapped := strings.Join(strings.Fields(book), " ")
		for _, part := range runbookParts(rule) {
			if !strings.Contains(unwrapped, part) {
				t.Errorf("the runbook of %s lacks %q", name, part)
			}
		}
	}
}

var (
	severityField = regexp.MustCompile(`severity: (\w+)`)
	forField      = regexp.MustCompile(`for: (\d+)([mh])\n`)
	unitNames     = map[string]string{"m": "minute", "h": "hour"}
)

// runbookParts returns the texts that a rule's runbook must have, including the rule's severity and duration.
func runbookParts(rule string) []string {
	parts := []string{"**Impact.**", "**Check.**", "```sh ", "**Action.**"}
	severity := "SEVERITY"
	if m := severityField.FindStringSubmatch(rule); m != nil {
		severity = m[1]
	}
	parts = append(parts, "**Meaning ("+severity+").**")
	if m := forField.FindStringSubmatch(rule); m != nil {
		parts = append(parts, " "+m[1]+" "+unitNames[m[2]])
	}
	return parts
}
