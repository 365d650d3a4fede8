// Package diffusers tests the example configurations of the diffusers runner.
package diffusers

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/gangd/gangd/internal/config"
)

func writeConfig(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "agent.hcl")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// requireModels loads a configuration file twice: as an agent's only videos block, and as `gangd dev -config` does.
// It checks that the second catalog has the models.
func requireModels(t *testing.T, path string, models ...string) {
	t.Helper()
	blob := writeConfig(t, `blob { url = "file:///blobs" }`)
	if _, err := config.LoadAgent(blob, path); err != nil {
		t.Fatal(err)
	}
	agent, err := config.LoadDevAgent("../../terraform/dev/videos.hcl", blob, path)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range models {
		if _, err := agent.Videos.Catalog.Find(name); err != nil {
			t.Error(err)
		}
	}
}

func TestModelsConfig_OffersEveryKind(t *testing.T) {
	requireModels(t, "models.videos.hcl", "wan-lora", "ltx", "ltx-two-stage", "hunyuan", "cogvideox", "skyreels")
}

func TestModelsGuide_ExampleLoads(t *testing.T) {
	guide, err := os.ReadFile("../../docs/guides/video-model.md")
	if err != nil {
		t.Fatal(err)
	}
	example := regexp.MustCompile("(?s)```hcl[^\n]*\n(videos \\{.*?)```").FindSubmatch(guide)
	if example == nil {
		t.Fatal("the guide has no videos block")
	}
	requireModels(t, writeConfig(t, string(example[1])), "my-model")
}
