package agent

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestReload_ServingSettings(t *testing.T) {
	f := newReloadFixture(t)
	original, err := os.ReadFile(filepath.Join(f.dir, "videos.hcl"))
	if err != nil {
		t.Fatal(err)
	}
	reloadWith := func(setting string) string {
		return f.change("videos.hcl", strings.Replace(string(original), "videos {", "videos {\n"+setting, 1)).status.ReloadError
	}
	if problem := reloadWith(`cors { origins = ["https://app.example"] }`); problem != "" {
		t.Fatal(problem)
	}
	// Both changes need a restart, so they must not make the settings below valid.
	f.write("blob.hcl", `blob { url = "s3://videos?region=eu-west-1" }`)
	f.write("auth.hcl", `auth { operator_token_file = "/token" }`)
	for setting, want := range map[string]string{`cors { origins = ["*"] }`: "authentication is disabled", `presigned_urls = "5m"`: "requires an s3://"} {
		if problem := reloadWith(setting); !strings.Contains(problem, want) {
			t.Errorf("%s: got %q, want %q", setting, problem, want)
		}
	}
	if got := (videoService{settings: f.reloader}).Serving(); !slices.Equal(got.Origins, []string{"https://app.example"}) || got.PresignFor != 0 {
		t.Errorf("serving settings = %+v, want those of the last valid reload", got)
	}
}
