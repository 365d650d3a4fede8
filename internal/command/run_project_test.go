package command

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/gangd/gangd/internal/command/runfile"
)

func TestRun_WarnsBeforeItUploadsCredentials(t *testing.T) {
	for name, c := range map[string]struct {
		files fstest.MapFS
		home  string // relative to the project
		want  string
	}{
		"source":          {fstest.MapFS{"train.py": {}, ".env.example": {}, "env/.envrc": {}}, "..", ""},
		"ignored .env":    {fstest.MapFS{".env": {}, ".gitignore": {Data: []byte(".env")}}, "..", ""},
		".env":            {fstest.MapFS{".env": {}}, "..", "uploading .env;"},
		"nested variant":  {fstest.MapFS{"app/.env.local": {}}, "..", "uploading app/.env.local;"},
		"home":            {fstest.MapFS{"train.py": {}}, ".", "home directory"},
		"parent of homes": {fstest.MapFS{"ann/train.py": {}}, "ann", "home directory"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "project")
			if err := os.CopyFS(dir, c.files); err != nil {
				t.Fatal(err)
			}
			var said strings.Builder
			home := func(string) string { return filepath.Join(dir, c.home) }
			r := runner{status: &terminal{err: &said, getenv: home}, options: &runfile.Options{Project: dir}}
			parts, err := r.packProject(t.Context())
			if err != nil || len(parts) == 0 {
				t.Fatalf("%d parts: %v", len(parts), err)
			}
			if !strings.Contains(said.String(), c.want) || c.want == "" && said.Len() > 0 {
				t.Errorf("got %q, want %q", &said, c.want)
			}
		})
	}
}
