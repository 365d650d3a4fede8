package config

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// devFiles returns the paths of the built-in configuration, and of one file per text.
func devFiles(t *testing.T, texts ...string) []string {
	paths := []string{"../../terraform/dev/videos.hcl", writeFiles(t, map[string]string{"blob.hcl": `blob { url = "file:///blobs" }`})}
	for _, text := range texts {
		paths = append(paths, filepath.Join(writeFiles(t, map[string]string{"user.hcl": text}), "user.hcl"))
	}
	return paths
}

func videosBlock(lines ...string) string { return "videos {\n" + strings.Join(lines, "\n") + "\n}\n" }

func modelBlock(name string) string {
	return fmt.Sprintf(`model %q {
  template = "mine"
  sizes    = ["48x48"]
  seconds  = [1]
  fps      = 8
  steps    = 8
  measured "48x48" {
    seconds = 1
    took    = { "1" = "3s" }
  }
  tier "production" { within = "5m" }
}`, name)
}

func TestLoadDevAgent_MergesCatalogs(t *testing.T) {
	wan, ltx := modelBlock("wan"), modelBlock("ltx")
	for name, c := range map[string]struct {
		files                     []string
		models, aliases, fallback string
	}{
		"no file":          {nil, "ddim-1:ddim", "ddim", "ddim"},
		"no videos block":  {[]string{`tenant "a" {}`}, "ddim-1:ddim", "ddim", "ddim"},
		"no model":         {[]string{videosBlock(`keep = "1h"`)}, "ddim-1:ddim", "ddim", "ddim"},
		"models":           {[]string{videosBlock(wan, ltx)}, "ddim-1:ddim wan:mine ltx:mine", "ddim", "wan"},
		"explicit default": {[]string{videosBlock(`default = "ddim"`), videosBlock(wan)}, "ddim-1:ddim wan:mine", "ddim", "ddim"},
		"redefined model":  {[]string{videosBlock(modelBlock("ddim-1"))}, "ddim-1:mine", "ddim", "ddim-1"},
		"model with the name of a built-in alias": {[]string{videosBlock(modelBlock("ddim"))}, "ddim-1:ddim ddim:mine", "", "ddim"},
		"aliases in several files":                {[]string{videosBlock(`aliases = { w = "wan" }`, wan), videosBlock(`aliases = { l = "ltx" }`, ltx)}, "ddim-1:ddim wan:mine ltx:mine", "ddim l w", "wan"},
	} {
		t.Run(name, func(t *testing.T) {
			a, err := LoadDevAgent(devFiles(t, c.files...)...)
			if err != nil {
				t.Fatal(err)
			}
			catalog := a.Videos.Catalog
			var models []string
			for _, m := range catalog.Models {
				models = append(models, m.Name+":"+m.Template)
			}
			aliases := slices.Sorted(maps.Keys(catalog.Aliases))
			if strings.Join(models, " ") != c.models || strings.Join(aliases, " ") != c.aliases || catalog.Default != c.fallback {
				t.Errorf("models %v, aliases %v, default %s; want %s; %s; %s", models, aliases, catalog.Default, c.models, c.aliases, c.fallback)
			}
			if a.Webhooks != (Webhooks{PrivateAddresses: true, PlainHTTP: true}) {
				t.Errorf("the built-in webhook settings are lost: %+v", a.Webhooks)
			}
		})
	}
}

func TestLoadDevAgent_MergesSettingsAndResolvesPaths(t *testing.T) {
	paths := devFiles(t,
		videosBlock(`moderation = "policy.hcl"`, `aliases = { ddim = "wan" }`, modelBlock("wan")),
		videosBlock("classifier {", `url = "http://127.0.0.1:1"`, `token_file = "../token"`, "}")+"tenant \"a\" {\nvideos { live = 3 }\n}")
	a, err := LoadDevAgent(paths...)
	if err != nil {
		t.Fatal(err)
	}
	v := a.Videos
	if v.Moderation != filepath.Join(paths[2], "../policy.hcl") || v.Classifier.TokenFile != filepath.Join(paths[3], "../../token") {
		t.Errorf("moderation = %s, token_file = %s", v.Moderation, v.Classifier.TokenFile)
	}
	if v.Limits["a"].Live != 3 || v.Catalog.Aliases["ddim"] != "wan" {
		t.Errorf("videos = %+v", v)
	}
	a, err = LoadDevAgent(devFiles(t, videosBlock(`moderation = "/etc/policy.hcl"`))...)
	if err != nil || a.Videos.Moderation != "/etc/policy.hcl" {
		t.Errorf("with an absolute path: %+v, %v", a, err)
	}
}

func TestLoadDevAgent_MergesWebhooks(t *testing.T) {
	a, err := LoadDevAgent(devFiles(t, "webhooks { plain_http = false }")...)
	if err != nil {
		t.Fatal(err)
	}
	if want := (Webhooks{PrivateAddresses: true}); a.Webhooks != want {
		t.Errorf("got %+v, want %+v", a.Webhooks, want)
	}
}

func TestLoadDevAgent_ErrorsNameTheUsersLine(t *testing.T) {
	for text, want := range map[string]string{
		videosBlock(`moderation = 3`):                     "user.hcl:2: Invalid moderation (in videos)",
		videosBlock(`default = "none"`):                   "user.hcl:2: Invalid default",
		videosBlock(`aliases = { a = "none" }`):           "user.hcl:2: Invalid aliases",
		videosBlock(`colour = "red"`):                     "user.hcl:2: Unsupported argument",
		videosBlock(`model "a" {}`):                       "user.hcl:2: Missing required argument",
		"\nwebhooks { plain_http = \"maybe\" }":           "user.hcl:2: Invalid plain_http",
		"webhooks {}\nwebhooks {}":                        "user.hcl:2: Duplicate webhooks block",
		videosBlock(modelBlock("wan"), modelBlock("wan")): "user.hcl:14: Duplicate video model",
		"videos {}\nvideos {}":                            "user.hcl:2: Duplicate videos block",
	} {
		if _, err := LoadDevAgent(devFiles(t, text)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\ngives %v\nwant %s", text, err, want)
		}
	}
}

func TestLoadAgent_RejectsASecondVideosBlock(t *testing.T) {
	_, err := LoadAgent(devFiles(t, videosBlock(modelBlock("wan")))...)
	if err == nil || !strings.Contains(err.Error(), "user.hcl:1: Duplicate videos block") {
		t.Errorf("got %v, want an error about the duplicate videos block", err)
	}
}
