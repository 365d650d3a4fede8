package coordinator

import (
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func specWithUpload() gang.Spec {
	spec := simSpec(8, 8)
	spec.Reuse = gang.ReuseNever
	spec.Overrides = &gang.Overrides{Files: map[string]gang.Artifact{"a": {Key: "uploads/a"}}}
	return spec
}

func TestReferences_LastWhileConsulHasTheGang(t *testing.T) {
	w := warmWorld(t, 80, 1, 1)
	id := w.submit(specWithUpload())
	w.restart(1)
	if refs := w.core.View().References(); !refs.Started[id] || !refs.Uploads["uploads/a"] {
		t.Errorf("after a failover: %v", refs)
	}
	w.until(1, "success", func() bool { return w.state(id) == gang.Succeeded })
	if refs := w.core.View().References(); refs.Started[id] || !refs.Gangs[id] || !refs.Uploads["uploads/a"] {
		t.Errorf("after the end: %v", refs)
	}
}
