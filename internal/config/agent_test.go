package config

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// The example file shows every default, so it yields the same configuration as an empty file, except for settings
// without a default.
func TestLoadAgent_ExampleShowsTheDefaults(t *testing.T) {
	got, err := LoadAgent("testdata/agent.hcl")
	if err != nil {
		t.Fatal(err)
	}
	want := defaultAgent()
	newRulesReader(nil, &want.Rules) // sets the default rules
	want.Rules.Levels = []string{"datacenter", "spine", "leaf"}
	want.Rules.Require = "datacenter"
	want.Name = "agent-1"
	want.HTTP.Advertise = "127.0.0.1:4750"
	want.Link.Advertise = "127.0.0.1:4751"
	want.Blob.URL = "file:///var/lib/gangd/blobs"
	if !reflect.DeepEqual(got, want) {
		t.Errorf("\n got %+v\nwant %+v", got, want)
	}
}

func TestLoadAgent_TakesMissingTokensFromTheEnvironment(t *testing.T) {
	t.Setenv("CONSUL_HTTP_TOKEN", "consul-env")
	t.Setenv("NOMAD_TOKEN", "nomad-env")
	dir := writeFiles(t, map[string]string{"a.hcl": `
		blob { url = "mem://" }
		consul { token = "consul-file" }
		nomad { token = "" }`})
	a, err := LoadAgent(dir)
	if err != nil {
		t.Fatal(err)
	}
	if a.Consul.Token != "consul-file" || a.Nomad.Token != "nomad-env" {
		t.Errorf("the tokens are %q and %q, want consul-file and nomad-env", a.Consul.Token, a.Nomad.Token)
	}
}

func TestLoadAgent_MergesADirectory(t *testing.T) {
	dir := writeFiles(t, map[string]string{
		"10-base.hcl": "name = \"one\"\nblob {\n url = \"file:///b\"\n}\ntier \"production\" {\n priority = 500\n}\n",
		"20-site.hcl": "consul {\n address = \"consul.example:8500/\"\n prefix = \"/site/gangd/\"\n}\n" +
			"tier \"batch\" {\n priority = 100\n}\nlink {\n address = \"[::]:4751\"\n advertise = \"10.0.0.1:4751\"\n}\n",
		"30-auth.hcl": "auth { disabled = true }\n",
		"notes.txt":   "not HCL at all {",
	})
	a, err := LoadAgent(dir)
	if err != nil {
		t.Fatal(err)
	}
	if a.Name != "one" || a.Consul.Address != "http://consul.example:8500" || a.Consul.Prefix != "site/gangd" || a.Link.Advertise != "10.0.0.1:4751" {
		t.Errorf("name, Consul address, Consul prefix and link address are %q, %q, %q and %q; want the normalized values from the files",
			a.Name, a.Consul.Address, a.Consul.Prefix, a.Link.Advertise)
	}
	var tiers []string
	for _, t := range a.Rules.Tiers {
		tiers = append(tiers, fmt.Sprint(t.Name, " ", t.Priority))
	}
	if want := []string{"production 500", "interactive 300", "background 100", "batch 100"}; !slices.Equal(tiers, want) {
		t.Errorf("tiers %q, want %q", tiers, want)
	}
	if a.Start.ReadyTimeout != time.Minute {
		t.Errorf("ready_timeout is %s, want the default of 1m", a.Start.ReadyTimeout)
	}
}

func TestLoadAgent_RejectsConflictingFiles(t *testing.T) {
	dir := writeFiles(t, map[string]string{
		"a.hcl": "name = \"one\"\nblob {\n url = \"file:///b\"\n}\n",
		"b.hcl": "name = \"two\"\nblob {\n url = \"file:///c\"\n}\n",
	})
	_, err := LoadAgent(dir)
	if err == nil {
		t.Fatal("LoadAgent accepted the conflicting files")
	}
	for _, part := range []string{"b.hcl:1: Duplicate argument", "b.hcl:2: Duplicate blob block", filepath.Join(dir, "a.hcl") + ":2"} {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("%q is not in:\n%v", part, err)
		}
	}
}

func TestLoadAgent_RejectsMissingFiles(t *testing.T) {
	for _, paths := range [][]string{nil, {filepath.Join(t.TempDir(), "none.hcl")}, {t.TempDir()}} {
		if _, err := LoadAgent(paths...); !isParseError(err) {
			t.Errorf("%v: got %v, want a ParseError", paths, err)
		}
	}
}

// writeFiles writes files, keyed by name, to a new temporary directory, and returns the directory.
func writeFiles(t *testing.T, content map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range content {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// Any configuration that loads can be used to create a scheduler engine. Any other input returns an error that can be
// shown to the operator.
func FuzzLoadAgent(f *testing.F) {
	example, err := os.ReadFile("testdata/agent.hcl")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(example)
	videos, err := os.ReadFile("testdata/videos.hcl")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(append(example, videos...))
	f.Add([]byte("blob {\n url = \"s3://key:secret@bucket?region=x\"\n}\ntopology {\n levels = []\n}\ntier \"a\" {\n priority = 1\n preempts = [\"a\"]\n min_share = 2\n}\n"))
	f.Add([]byte("http {\n address = \"[::]:0\"\n}\nauth {\n node_tokens = false\n}\ntenant \"a\" {\n weight = 0\n}\n"))
	file := filepath.Join(f.TempDir(), "agent.hcl")
	f.Fuzz(func(t *testing.T, src []byte) {
		if err := os.WriteFile(file, src, 0o600); err != nil {
			t.Fatal(err)
		}
		a, err := LoadAgent(file)
		if err != nil {
			if !isParseError(err) || err.Error() == "" {
				t.Fatalf("got %v, want a ParseError with a message", err)
			}
			return
		}
		if a.Name == "" || a.HTTP.Advertise == "" || a.Link.Advertise == "" || a.Start.ReadyTimeout <= 0 || a.Limits.Queue < 1 {
			t.Errorf("the loaded configuration lacks a required setting: %+v", a)
		}
		if a.Videos != nil {
			checkCatalogModels(t, &a.Videos.Catalog)
		}
		e := scheduler.New(a.Rules)
		node := cluster.Spec{ID: "n", Domains: make([]string, len(a.Rules.Levels)), Schedulable: true, GPUs: []cluster.GPU{{UUID: "u", Model: "m", Healthy: true}}}
		if _, err := e.Apply(scheduler.NodeSet{Node: node}, time.Unix(1_800_000_000, 0)); err != nil {
			t.Errorf("an engine with the loaded rules rejects a node: %v", err)
		}
	})
}
