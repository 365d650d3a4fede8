package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

// testNamesSelectOwnGangs checks that, when two people share a token and use the same gang name, the name selects
// each person's own gang.
func testNamesSelectOwnGangs(t *testing.T, c *testCluster) {
	team := c.tenant("names")
	person := func(login string) *testCluster {
		as := *team
		as.env = append(slices.Clone(team.env), "USER="+login, "GANGD_USER=")
		return &as
	}
	start := func(as *testCluster, script string) gang.ID {
		project := t.TempDir()
		must(t, os.WriteFile(filepath.Join(project, "train.sh"), []byte(script), 0o644))
		words := strings.Fields(as.run("gangd", "run", "-detach", "-project", project, "--", "sh", "train.sh"))
		return gang.ID(words[len(words)-1])
	}
	first := person("first")
	second := person("second")
	own := start(first, "echo first >model.pt")
	foreign := start(second, "echo second >model.pt")
	c.awaitState(own, waitTimeout, gang.Succeeded)
	c.awaitState(foreign, waitTimeout, gang.Succeeded)

	results := filepath.Join(t.TempDir(), "results")
	c.requireContains(first.run("gangd", "download", "train", results), string(own))
	model, err := os.ReadFile(filepath.Join(results, "model.pt"))
	must(t, err)
	if string(model) != "first\n" {
		t.Errorf("the first user downloaded the model %q, want their own", model)
	}

	active := start(second, "sleep 600")
	first.requireRefusal([]string{"cancel", "train"}, string(own))
	person("third").requireRefusal([]string{"cancel", "train"}, "second@")
	c.requireContains(first.run("gangd", "status"), "second@")
	if s := c.status(active); s.State.Terminal() || s.State == gang.Stopping {
		t.Errorf("someone else stopped %s by its name", active)
	}
	c.requireContains(second.run("gangd", "cancel", "train"), string(active))
	c.awaitState(active, waitTimeout, gang.Cancelled)
}
