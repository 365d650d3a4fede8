package agent

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/config"
)

// reloadFixture is a reloader of a configuration directory with a moderation policy.
type reloadFixture struct {
	*reloader
	t       *testing.T
	dir     string
	applied int
	logged  strings.Builder
}

func newReloadFixture(t *testing.T) *reloadFixture {
	f := &reloadFixture{t: t, dir: t.TempDir()}
	videos, err := os.ReadFile("../../terraform/dev/videos.hcl")
	if err != nil {
		t.Fatal(err)
	}
	f.write("videos.hcl", strings.Replace(string(videos), "videos {", "videos {\nmoderation = \""+f.dir+"/policy\"", 1))
	f.write("blob.hcl", `blob { url = "file:///blobs" }`)
	f.write("policy", `category "animals" { terms = ["walrus"] }`)
	cfg, err := config.LoadAgent(f.dir)
	if err != nil {
		t.Fatal(err)
	}
	f.reloader, err = newReloader(cfg, nil, func(*loadedConfig) { f.applied++ }, hclog.New(&hclog.LoggerOptions{Output: &f.logged}))
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func (f *reloadFixture) write(name, text string) {
	if err := os.WriteFile(filepath.Join(f.dir, name), []byte(text), 0o600); err != nil {
		f.t.Fatal(err)
	}
}

func (f *reloadFixture) change(name, text string) *loadedConfig {
	f.write(name, text)
	f.reload(func() (*config.Agent, error) { return config.LoadAgent(f.dir) })
	return f.config()
}

func (f *reloadFixture) rejects(prompt string) bool {
	verdict, err := f.config().reviewer.ReviewPrompt(f.t.Context(), "a", prompt, nil)
	if err != nil {
		f.t.Fatal(err)
	}
	return verdict.Flagged
}

func TestReload_IsAtomic(t *testing.T) {
	f := newReloadFixture(t)
	f.write("tenants.hcl", `tenant "a" { max_gpus = 8 }`)
	got := f.change("policy", `category "animals" {`)
	if f.applied != 0 || len(got.Rules.Tenants) != 0 || !f.rejects("a walrus") || !strings.Contains(got.status.ReloadError, "policy") {
		t.Errorf("after an invalid policy: %+v\n%s", got.status, &f.logged)
	}
	got = f.change("policy", `category "animals" { terms = ["penguin"] }`)
	if f.applied != 1 || len(got.Rules.Tenants) != 1 || f.rejects("a walrus") || !f.rejects("a penguin") || got.status.ReloadError != "" {
		t.Errorf("after a valid policy: %+v\n%s", got.status, &f.logged)
	}
	if !strings.Contains(f.logged.String(), `changed=["tenant", "videos.moderation"]`) {
		t.Errorf("the log does not name the changes:\n%s", &f.logged)
	}
}

func TestReload_ErrorsOmitSourceText(t *testing.T) {
	f := newReloadFixture(t)
	got := f.change("consul.hcl", `consul { tokn = "hunter2" }`)
	for _, text := range []string{got.status.ReloadError, f.logged.String()} {
		if !strings.Contains(text, "consul.hcl:1") || strings.Contains(text, "hunter2") {
			t.Errorf("reload error = %s, want the line number but not the line's text", text)
		}
	}
}

func TestReload_ReportsPendingRestartUntilReverted(t *testing.T) {
	f := newReloadFixture(t)
	for range 2 {
		got := f.change("log.hcl", "log_json = true\nlog_level = \"debug\"")
		if !slices.Equal(got.status.NeedRestart, []string{"log_json"}) || !f.log.IsDebug() {
			t.Errorf("status %+v, level %s", got.status, f.log.GetLevel())
		}
	}
	if got := f.change("log.hcl", ""); len(got.status.NeedRestart) > 0 {
		t.Errorf("status = %+v, want no pending restart", got.status)
	}
}
