package coordinator

import (
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

// Release 3bb55ab6 leads unless a record has a version above 2.
func TestRecordVersion_KeepsOldAgentsFromDroppingOverrides(t *testing.T) {
	for name, c := range map[string]struct {
		overrides gang.Overrides
		array     string
		want      int
	}{
		"plain job":        {gang.Overrides{Jobspec: &gang.Jobspec{}}, "", 1},
		"interpolated job": {gang.Overrides{Jobspec: &gang.Jobspec{Interpolated: true}}, "", 3},
		"project":          {gang.Overrides{Project: make([]gang.Artifact, 1)}, "", 3},
		"project in array": {gang.Overrides{Project: make([]gang.Artifact, 1)}, "0-1", 3},
	} {
		w, spec := keepsTwo(t, 1), stageSpec("a", c.array)
		spec.Overrides = &c.overrides
		id := w.submitAll(spec)[0]
		w.failOver()
		if got := w.core.View().Gang(id).Version; got != c.want {
			t.Errorf("%s: got version %d, want %d", name, got, c.want)
		}
	}
}
