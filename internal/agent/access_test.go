package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/config"
)

func TestAccess_Warnings(t *testing.T) {
	const examples, auth = "../../gangd/packaging/examples/", `auth { operator_token_file = "token" }` + "\n"
	for name, c := range map[string]struct {
		policy bool
		blocks string
		want   []string
	}{
		"packaged policy":   {true, auth, nil},
		"no authentication": {true, "", []string{"authentication is disabled"}},
		"one trusted tenant": {true, auth + "tenant \"a\" {\n templates = [\"*\"]\n submissions_per_minute = 0\n}\ntenant \"b\" {}", []string{
			`tenant "a" may submit gangs of the video template "wan"`, `tenant "a" may submit gangs at any rate`}},
		"only videos": {false, auth + "tenant_defaults { templates = [] }", nil},
		"no policy": {false, auth, []string{
			`every tenant may submit gangs of the video template "wan"`, `"background", which has no max_run`, `"interactive", which has no max_run or max_gpus`,
			`"production"`, "preemptible = false", "at any rate"}},
	} {
		files := []string{filepath.Join(t.TempDir(), "more.hcl"), examples + "agent.hcl", examples + "policy.hcl"}
		if !c.policy {
			files = files[:2]
		}
		if err := os.WriteFile(files[0], []byte(c.blocks), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg, err := config.LoadAgent(files...)
		if err != nil {
			t.Fatal(err)
		}
		access := accessOf(cfg)
		access.VideoTemplates = []string{"wan", "wan"}
		got := access.Warnings()
		for i, want := range c.want {
			if i >= len(got) || !strings.Contains(got[i].Problem, want) {
				t.Errorf("%s: warning %d is not about %q", name, i, want)
			}
		}
		if len(got) != len(c.want) {
			t.Errorf("%s: wrong number of warnings: %s", name, fmt.Sprint(got))
		}
	}
}
