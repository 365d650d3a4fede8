package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// testUnfinishedLinesInLogs reads the progress bars of an array whose elements hang in their first step.
func testUnfinishedLinesInLogs(t *testing.T, c *testCluster) {
	custom, err := os.ReadFile(filepath.Join(c.root, "jobspecs/custom/custom.nomad.hcl"))
	must(t, err)
	template := strings.NewReplacer(`job "custom"`, `job "bars"`, "14336", "0").Replace(string(custom))
	defer c.run("nomad", "job", "stop", "-purge", "-detach", "bars")
	c.run("nomad", "job", "run", "-detach", c.writeFile("bars.nomad.hcl", template))

	c.writeFile("bar.sh", `printf 'first\nsecond\n\repoch 1 of 3\repoch 2 of 3' >&2; exec sleep 600`)
	file := c.writeFile("halfline.hcl", `gang "halfline" {
  template = "bars"
  gpus     = 1
  array    = "0-1"
  command  = "sh"
  args     = ["bar.sh"]
  files    = ["bar.sh"]
}`)
	c.run("gangd", "submit", "-detach", file)
	defer c.run("gangd", "cancel", "halfline")

	c.eventually(waitTimeout, "the last line and the bar of each element", func() string {
		out := c.run("gangd", "logs", "-tail", "1", "halfline")
		var texts []string
		for line := range strings.Lines(out) {
			_, text, _ := strings.Cut(line, " rank 0 | ")
			texts = append(texts, text)
		}
		if strings.Join(texts, "") != strings.Repeat("second\nepoch 2 of 3\n", 2) {
			return fmt.Sprintf("got %q", out)
		}
		return ""
	})
}
