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
)

func TestAlertsPassPromtool(t *testing.T) {
	for _, args := range [][]string{{"check", "rules", alertRules}, {"test", "rules", alertTests}} {
		if out, err := exec.CommandContext(t.Context(), "promtool", args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %v (from .tools/packages test): %v\n%s", args, err, out)
		}
	}
}

func TestEachAlertHasATestAndARunbook(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	rules := strings.Split(read(alertRules), "- alert: ")[1:]
	if len(rules) == 0 {
		t.Fatal("no alerts found")
	}
	tests, sections := read(alertTests), readDocument(t, "operate/troubleshooting.md").anchors
	runbook := regexp.MustCompile(`runbook: docs/operate/troubleshooting\.md#(\S+)`)
	for _, rule := range rules {
		name, _, _ := strings.Cut(rule, "\n")
		if m := runbook.FindStringSubmatch(rule); m == nil || !sections[m[1]] {
			t.Errorf("%s links to no section of troubleshooting.md", name)
		}
		if strings.Count(tests, "alertname: "+name) < 2 {
			t.Errorf("%s needs a quiet and a firing case in %s", name, alertTests)
		}
	}
}
