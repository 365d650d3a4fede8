package hooks

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// JobspecFiles expands the variables in a translated job's files, as local rank 0 sees them.
type JobspecFiles struct{ launch.RunOnly }

func (JobspecFiles) PrepareRun(_ context.Context, d *launch.RunDraft) error {
	j := d.Overrides.Jobspec
	if j == nil || d.Lane.Resident() {
		return nil
	}
	values := d.Environ(0)
	for _, file := range j.Files {
		var err error
		file.Data, err = taskconfig.ExpandRunVariables(file.Data, values)
		if err == nil {
			err = writeJobspecFile(&d.LaneDraft, file, true)
		}
		if err != nil {
			return fmt.Errorf("%w: template %q: %w", machine.ErrInput, file.Destination, err)
		}
	}
	return nil
}

// createJobspecFiles creates a translated job's files, since its command may be one of them. They are
// written again when the run's variables are known.
func createJobspecFiles(d *launch.LaneDraft, j *gang.Jobspec) error {
	if j == nil {
		return nil
	}
	for _, file := range j.Files {
		if err := writeJobspecFile(d, file, false); err != nil {
			return fmt.Errorf("%w: template %q: %w", machine.ErrInput, file.Destination, err)
		}
	}
	for _, bind := range j.Binds { // Docker creates a missing source; the container's setup reports any other error
		if source := d.Task.Join(bind.Source); source == d.BindSource(bind) && !onVolume(d, source) {
			if dir, err := d.Task.Create(bind.Source, d.Task.User); err == nil {
				dir.Close()
			}
		}
	}
	return nil
}

// writeJobspecFile writes as root to a path that the tenant chose. It therefore follows no symbolic link, refuses
// paths on volumes, and replaces only a file that it created earlier.
func writeJobspecFile(d *launch.LaneDraft, file gang.JobspecFile, replace bool) error {
	if onVolume(d, d.Task.Join(file.Destination)) {
		return errors.New("the destination is on a volume")
	}
	dir, err := d.Task.Create(filepath.Dir(file.Destination), d.Task.User)
	if err != nil {
		return err
	}
	defer dir.Close()
	name := filepath.Base(file.Destination)
	if replace {
		_ = dir.Remove(name) // if this fails, so does the exclusive creation
	}
	return taskdir.WriteNew(dir, name, file.Data, fs.FileMode(file.Mode), d.Task.User)
}

func onVolume(d *launch.LaneDraft, name string) bool {
	return slices.ContainsFunc(d.Lane.Mounts, func(m lane.Mount) bool { return strings.HasPrefix(name+"/", filepath.Clean(m.Target)+"/") })
}
