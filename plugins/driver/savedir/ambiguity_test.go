package savedir

import (
	"os"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func TestPlan_WarnsOfAnAmbiguousRestore(t *testing.T) {
	for want, scenario := range map[string]func(*testGang){
		"":                   func(g *testGang) { g.save(0, "model state a.log", "state a.log", "state") },
		"different versions": func(g *testGang) { g.save(0, "state", "state") },
		"without changing":   func(g *testGang) { g.runScript("=state > state 1:=state |") },
		"lacks the files of rank 1": func(g *testGang) {
			must(g, os.Symlink("step-1", g.path(0, "best")))
			g.save(0, "step-1/a", "step-1/b")
			g.save(0, "step-2/a", "step-2/b")
		},
	} {
		g := newGang(t, gang.CheckpointOptions{Layout: string(gang.LayoutShared), Keep: gang.KeepNewest}, 3, 1)
		scenario(g)
		must(t, g.start(3, 1))
		if !strings.Contains(g.warning, want) || (g.warning == "") != (want == "") {
			t.Errorf("got the warning %q, want %q", g.warning, want)
		}
	}
}
