package api

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/fleet/catalog"
)

// importingRegistry is an empty registry that is importing an image for each of two tenants.
type importingRegistry struct{ ModelRegistry }

func (importingRegistry) List(context.Context) ([]catalog.Model, error) { return nil, nil }
func (i importingRegistry) Pull(context.Context, string) error          { return i.Imports()[0] }

func (importingRegistry) Status(context.Context, string) (catalog.Status, error) {
	return catalog.Status{}, catalog.ErrNotFound
}

func (importingRegistry) Imports() []catalog.Import {
	return []catalog.Import{{Name: "tenant-image:acme:app", Bytes: 1, TotalBytes: 2}, {Name: "tenant-image:other:app", Bytes: 1, TotalBytes: 2}}
}

func TestImports_VisibleToOwnerAndOperators(t *testing.T) {
	a := newSecuredAgentWith(t, Options{Models: importingRegistry{}})
	const list, one, progress = "/v1/registry/models", "/v1/registry/models/tenant-image:acme:app", `"bytes":1,"total_bytes":2`
	viewer := a.newViewerSecret()
	for i, c := range []struct {
		secret, path string
		want         int
	}{{a.acme, list, 1}, {viewer, list, 0}, {a.operator, list, 2}} {
		if _, body := a.call(t, c.secret, "GET", c.path, ""); strings.Count(body, progress) != c.want || c.want < 2 && strings.Contains(body, "other") {
			t.Errorf("case %d lists the wrong imports: %s", i, body)
		}
	}
	if status, body := a.call(t, a.operator, "GET", one, ""); status != http.StatusNotFound {
		t.Errorf("a name without a version: %d %s, want 404", status, body)
	}
	status, body := a.call(t, a.operator, "POST", "/v1/registry/images", `{"image": "app"}`)
	if status != http.StatusServiceUnavailable || !strings.Contains(body, `"converting"`) || !strings.Contains(body, progress) {
		t.Errorf("pull during an import = %d %s, want 503 with its progress", status, body)
	}
}
