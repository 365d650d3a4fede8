package hooks

import (
	"errors"
	"os"
	"slices"
	"testing"

	"github.com/gangd/gangd/plugins/driver/container"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
)

func TestApptainerSettings_KeepTheNodesBinds(t *testing.T) {
	const config = "#bind path = /opt\nbind path = /etc/hosts\nbind path = /scratch \r\n\tbind path=/nfs/sets:/data:ro"
	prefix := t.TempDir()
	t.Setenv("PATH", prefix+"/bin")
	if err := errors.Join(os.Mkdir(prefix+"/bin", 0o755), os.MkdirAll(prefix+"/etc/apptainer", 0o755),
		os.WriteFile(prefix+"/bin/apptainer", nil, 0o755), os.WriteFile(prefix+"/etc/apptainer/apptainer.conf", []byte(config), 0o644)); err != nil {
		t.Fatal(err)
	}
	got, err := applyApptainerSettings(new(launch.LaneDraft), false)
	if want := []container.Bind{{Source: "/scratch", Target: "/scratch"}, {Source: "/nfs/sets", Target: "/data", ReadOnly: true}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}
