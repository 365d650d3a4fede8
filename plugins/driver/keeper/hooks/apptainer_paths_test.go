package hooks

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/gangd/gangd/plugins/driver/lane"
)

func TestApptainerWritePaths(t *testing.T) {
	config := filepath.Join(t.TempDir(), "apptainer.conf")
	if err := os.WriteFile(config, []byte("bind path = /etc/hosts\nbind path = /scratch\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	got := ApptainerWritePaths(lane.Config{RunAsTenant: true, Env: map[string]string{"APPTAINER_CONFIG_FILE": config, "SINGULARITY_BIND": "/in:/in:ro,/out:/o"}})
	if !slices.Equal(got, []string{"/scratch", "/out"}) {
		t.Errorf("got %q", got)
	}
}
