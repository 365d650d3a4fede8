package command

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/command/internal/exit"
)

const (
	schedulingPage     = "../../docs/internals/scheduling.md"
	schedulingScenario = "../../jobspecs/scenarios/scheduling.hcl"
)

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// simulate returns the output of gangd sim, without the lines' indentation.
func simulate(t *testing.T, scenario string) (lines []string) {
	t.Helper()
	code, out, errOut := runCLI(t.Context(), session{args: []string{"sim", "-"}, stdin: scenario})
	if code != exit.OK {
		t.Fatalf("gangd sim exited with %d: %s", code, errOut)
	}
	for line := range strings.Lines(out) {
		lines = append(lines, strings.TrimSpace(line))
	}
	return lines
}

func TestSchedulingPage_QuotesTheSimulator(t *testing.T) {
	output := simulate(t, readText(t, schedulingScenario))
	quotes := regexp.MustCompile("(?s)```text output\n(.*?)```").FindAllStringSubmatch(readText(t, schedulingPage), -1)
	if len(quotes) == 0 {
		t.Fatal("the page quotes no output")
	}
	rest := output
	for _, quote := range quotes {
		for line := range strings.Lines(quote[1]) {
			at := slices.Index(rest, strings.TrimSpace(line))
			if at < 0 {
				t.Fatalf("the page quotes %q, which is missing or out of order in:\n%s", line, strings.Join(output, "\n"))
			}
			rest = rest[at+1:]
		}
	}
}

// The page also says what would happen if one value were different.
func TestSchedulingPage_Variations(t *testing.T) {
	scenario := readText(t, schedulingScenario)
	for _, c := range []struct{ old, new, want string }{
		{`duration = "1m"`, `duration = "3m"`, "30s  eval    pending       reserved_for_other"},
		{`"8m20s"`, `"8m1s"`, "8m1s  retake  started       attempt 1 on 8 GPUs: n-2"},
	} {
		if output := strings.Join(simulate(t, strings.Replace(scenario, c.old, c.new, 1)), "\n"); !strings.Contains(output, c.want) {
			t.Errorf("with %s, %q is missing from:\n%s", c.new, c.want, output)
		}
	}
}
