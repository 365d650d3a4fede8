package command

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
)

// tryUpload runs a command line in dir, against an agent that refuses every request.
// It returns standard error, and whether the command got as far as the agent.
func tryUpload(t *testing.T, dir string, env map[string]string, line string) (output string, reached bool) {
	t.Helper()
	const refusal = "the agent was reached"
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, `{"error": {"code": "forbidden", "message": "`+refusal+`"}}`, http.StatusForbidden)
	}))
	defer agent.Close()
	t.Chdir(dir)
	t.Setenv("HOME", t.TempDir()) // hides the user's git configuration
	getenv := func(name string) string {
		if name == "GANGD_ADDR" {
			return agent.URL
		}
		return env[name]
	}
	var out strings.Builder
	if code := execute(t.Context(), &terminal.Terminal{Out: &out, Err: &out, Now: time.Now, Getenv: getenv}, strings.Fields(line)); code == exit.OK {
		t.Fatalf("%s succeeded: %s", line, &out)
	}
	return out.String(), strings.Contains(out.String(), refusal)
}

func gangWithAttributes(attributes string) string {
	return "gang \"a\" {\ntemplate = \"t\"\ngpus = 1\n" + attributes + "\n}\n"
}

func jobWithMeta(meta string) string {
	return `{"Job": {"ID": "a", "Type": "batch", "Meta": {` + meta + `}, "TaskGroups": [{"Name": "g", "Tasks": [{"Name": "t", "Driver": "exec",
		"Resources": {"Devices": [{"Name": "gpu"}]}, "Config": {"command": "true"}}]}]}}`
}

func TestUploads_RefuseCredentialsUnlessIncluded(t *testing.T) {
	dir := modelTree(t, map[string]string{
		"p/train.py": "", "p/ca.key": "made-up", "p/sub/team.token": "made-up",
		"project.hcl":      gangWithAttributes(`project = "p"`),
		"include.hcl":      gangWithAttributes("include = [\n\"ca.key\",\n\"sub/team.token\",\n]\nproject = \"p\""),
		"named.hcl":        gangWithAttributes(`project = "p"` + "\n" + `files = ["p/ca.key", "p/sub/team.token"]`),
		"dir.hcl":          gangWithAttributes(`files = ["p"]`),
		"dir-named.hcl":    gangWithAttributes(`files = ["p", "p/ca.key", "p/sub/team.token"]`),
		"job.json":         jobWithMeta(`"gangd_project": "p"`),
		"job-include.json": jobWithMeta(`"gangd_project": "p", "gangd_include": "ca.key, sub/team.token"`),
	})
	for _, c := range []struct{ refused, remedies, accepted string }{
		{"run -project p -- true", ".gitignore -secret-env -include", "run -project p -include ca.key -include ./sub/team.token -- true"},
		{"submit project.hcl", ".gitignore secret_env include", "submit include.hcl"},
		{"validate project.hcl", ".gitignore secret_env include", "submit named.hcl"},
		{"submit dir.hcl", "move secret_env files", "submit dir-named.hcl"},
		{"submit job.json", ".gitignore gangd_secret_env gangd_include", "submit job-include.json"},
		{"model push m p", "move -secret-env -include", "model push -include ca.key -include sub/team.token m p"},
	} {
		output, reached := tryUpload(t, dir, nil, c.refused)
		for _, want := range strings.Fields("ca.key sub/team.token " + c.remedies) {
			if reached || !strings.Contains(output, want) {
				t.Errorf("%s: want a refusal with %q, got: %s", c.refused, want, output)
			}
		}
		if output, reached := tryUpload(t, dir, nil, c.accepted); !reached || strings.Contains(output, "arning") {
			t.Errorf("%s: %s", c.accepted, output)
		}
	}
}

func TestUploads_IncludeNeedsAProject(t *testing.T) {
	dir := modelTree(t, map[string]string{"a.hcl": gangWithAttributes(`include = ["a.hcl"]`)})
	for line, want := range map[string]string{
		"submit a.hcl":                         "requires a project",
		"run -project= -include a.hcl -- true": "-include cannot be used",
	} {
		if output, reached := tryUpload(t, dir, nil, line); reached || !strings.Contains(output, want) {
			t.Errorf("%s: %s", line, output)
		}
	}
}

func TestRun_RefusesTheCallersTokenUnderAnyName(t *testing.T) {
	secret := strings.Repeat("5f", 32)
	dir := modelTree(t, map[string]string{"mine": secret + "\n"})
	noError(t, os.Chmod(filepath.Join(dir, "mine"), 0o600))
	for _, env := range []map[string]string{{"GANGD_TOKEN": secret}, {"GANGD_TOKEN_FILE": "mine"}, {"GANGD_TOKEN": "other", "GANGD_TOKEN_FILE": "mine"}} {
		if output, _ := tryUpload(t, dir, env, "run -- true"); !strings.Contains(output, "mine (your gangd token)") || strings.Contains(output, secret) {
			t.Errorf("%v: %s", env, output)
		}
	}
}

func TestRun_AHomeDirectoryNeedsAnExplicitProject(t *testing.T) {
	root := modelTree(t, map[string]string{"disk/first/code/train.py": "", "home/first": "->../disk/first"})
	env := map[string]string{"HOME": filepath.Join(root, "home/first")}
	for _, dir := range []string{"home/first", "home", "disk", "."} {
		if output, reached := tryUpload(t, filepath.Join(root, dir), env, "run -- true"); reached || !strings.Contains(output, "home directory") {
			t.Errorf("in %s: %s", dir, output)
		}
	}
	for dir, line := range map[string]string{"home/first/code": "run -- true", "home/first": "run -project . -- true", "home": "run -project= -- true"} {
		if output, reached := tryUpload(t, filepath.Join(root, dir), env, line); !reached || strings.Contains(output, "home directory") {
			t.Errorf("%s in %s: %s", line, dir, output)
		}
	}
}
