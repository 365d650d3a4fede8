package hooks

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/lane"
)

func TestCreateJobspecFiles_WritesOnlyNewFilesInTheTaskDirectory(t *testing.T) {
	task, outside := t.TempDir(), t.TempDir()
	err := errors.Join(os.Symlink(outside, filepath.Join(task, "link")), os.WriteFile(filepath.Join(task, "existing"), nil, 0o600), os.Mkdir(filepath.Join(task, "volume"), 0o700))
	if err != nil {
		t.Fatal(err)
	}
	d := &launch.LaneDraft{Task: taskdir.Dir{Path: task}, Lane: lane.Config{Mounts: []lane.Mount{{Target: filepath.Join(task, "volume")}}}}
	for destination, allowed := range map[string]bool{"link/file": false, "link": false, "existing": false, "volume/file": false, "top": true, "local/new/run.sh": true} {
		err := createJobspecFiles(d, &gang.Jobspec{Files: []gang.JobspecFile{{Destination: destination, Mode: 0o750, Data: "text"}}})
		if allowed != (err == nil) || !allowed && !errors.Is(err, machine.ErrInput) {
			t.Errorf("%s: got %v", destination, err)
		}
	}
	if info, err := os.Stat(filepath.Join(task, "local/new/run.sh")); err != nil || info.Mode() != 0o750 {
		t.Errorf("stat of run.sh = %v, %v; want mode 0750", info, err)
	}
}
