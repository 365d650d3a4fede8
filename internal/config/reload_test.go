package config

import (
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestReloadClassifiesEveryField(t *testing.T) {
	// These fields need no entry, because no agent file sets them directly.
	unseen := map[string]bool{"Rules.Levels": true, "Rules.Opening": true, "Rules.ConfirmsStarts": true, "Rules.Policy": true}
	for _, s := range agentSettings {
		unseen[s.field] = true
	}
	var walk func(path string, of reflect.Type)
	walk = func(path string, of reflect.Type) {
		switch {
		case unseen[path]:
			delete(unseen, path)
		case of.Kind() == reflect.Pointer:
			walk(path, of.Elem())
		case of.Kind() == reflect.Struct:
			for _, f := range reflect.VisibleFields(of) {
				walk(strings.TrimPrefix(path+"."+f.Name, "."), f.Type)
			}
		default:
			t.Errorf("add Agent.%s to agentSettings", path)
		}
	}
	walk("", reflect.TypeFor[Agent]())
	if len(unseen) > 0 {
		t.Errorf("unknown or overlapping fields: %v", unseen)
	}
}

func agentWithBlocks(t *testing.T, blocks ...string) *Agent {
	t.Helper()
	path := filepath.Join(t.TempDir(), "agent.hcl")
	if err := os.WriteFile(path, []byte(strings.Join(append(blocks, `blob { url = "file:///blobs" }`), "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	a, err := LoadAgent(path)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func TestPlanReload_KeepsSettingsThatNeedARestart(t *testing.T) {
	const tenant = `tenant "a" { max_gpus = 8 }`
	running := agentWithBlocks(t)
	got, err := PlanReload(running, agentWithBlocks(t, tenant, `http { address = "127.0.0.1:1" }`))
	if err != nil || !slices.Equal(got.Applied, []string{"tenant"}) || !slices.Equal(got.NeedRestart, []string{"http"}) {
		t.Fatalf("got %+v, %v", got, err)
	}
	if !reflect.DeepEqual(got.Effective, agentWithBlocks(t, tenant)) || !reflect.DeepEqual(running, agentWithBlocks(t)) {
		t.Errorf("effective %+v\nrunning %+v", got.Effective, running)
	}
}

func TestPlanReload_RejectsChangesThatOtherSettingsDependOn(t *testing.T) {
	running := &Agent{Videos: &Videos{Currency: "USD"}}
	for name, loaded := range map[string]*Agent{
		"videos block":    {},
		"videos.currency": {Videos: &Videos{Currency: "JPY"}},
		"topology.levels": {Videos: running.Videos, Topology: Topology{Levels: []string{"rack"}}},
	} {
		if _, err := PlanReload(running, loaded); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: got %v, want an error that names the setting", name, err)
		}
	}
}

func TestDigests_CoverOnlyWhatAgentsMustShare(t *testing.T) {
	digests := func(blocks ...string) map[string]string {
		out, err := agentWithBlocks(t, blocks...).Digests()
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	const a, b = `tenant "a" {}`, `tenant "b" {}`
	if !maps.Equal(digests(a, b), digests(b, `name = "other"`, `consul { token = "x" }`, `nomad { token = "x" }`, a)) {
		t.Error("equivalent configurations have different digests")
	}
	if digests(a)["tenant"] == digests(`tenant "a" { weight = 2 }`)["tenant"] {
		t.Error("the digest ignores a weight")
	}
}
