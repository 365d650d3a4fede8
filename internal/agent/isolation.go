package agent

import (
	"context"
	"net/url"
	"os"
	"path/filepath"

	"github.com/gangd/gangd/internal/agent/doctor"
	"github.com/gangd/gangd/internal/nomad"
)

// templateAccess reads the templates until ctx ends. Other checks report those that are invalid.
func (c *checkup) templateAccess(ctx context.Context, jobs []nomad.TemplateChanged) map[string]doctor.TemplateAccess {
	found := make(map[string]doctor.TemplateAccess)
	for _, job := range jobs {
		if t, err := c.nomad.Template(ctx, job.Name); err == nil {
			found[job.Name] = doctor.TemplateAccess{User: t.User, Overrides: t.Overrides}
		}
	}
	return found
}

// publicBlobDir returns the directory of a file:// store if every user can enter it, or "".
func publicBlobDir(storeURL string) string {
	u, err := url.Parse(storeURL)
	if err != nil || u.Scheme != "file" {
		return ""
	}
	dir, err := filepath.EvalSymlinks(u.Path)
	if err != nil {
		return ""
	}
	for path := dir; path != filepath.Dir(path); path = filepath.Dir(path) {
		if info, err := os.Stat(path); err != nil || info.Mode()&0o001 == 0 {
			return ""
		}
	}
	return u.Path
}
