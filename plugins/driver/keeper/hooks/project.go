package hooks

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
)

// fetchProject adds the gang's project to the directory of the gang's files. Those files, volumes and a job's
// templates take precedence over the project. Volumes and templates are linked into the directory, so that a relative
// path such as local/run.sh still works.
func fetchProject(ctx context.Context, run *linkpb.Run, d *launch.LaneDraft, dir *os.Root) error {
	store, err := blob.Open(ctx, run.GetBlobUrl())
	if err != nil {
		return err
	}
	defer store.Close()
	project := dirtar.Project{Dir: dir, Skip: make(map[string]bool), Created: d.Task.User.Chown}
	for name := range d.Overrides.Files {
		project.Skip[name] = true
	}
	for _, name := range d.Destinations() {
		if filepath.IsLocal(name) && err == nil {
			target, _ := filepath.Rel(filepath.Dir(filepath.Join(taskdir.Files, name)), name) // cannot fail, because both paths are local
			err = project.Link(target, name)
		}
	}
	if err == nil {
		err = project.Unpack(func(w io.Writer) error {
			for _, part := range d.Overrides.Project {
				if err := store.Fetch(ctx, part, w); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err == nil && d.Overrides.Jobspec != nil {
		err = linkAlloc(d, &project)
	}
	if err != nil {
		return fmt.Errorf("download the project: %w", markInputError(err, dirtar.ErrProject, os.ErrExist))
	}
	return nil
}

// linkAlloc adds links for the relative paths by which a Nomad task writes its results: ../alloc and, except with
// raw_exec, alloc/data. They are needed because the project is in local/.
func linkAlloc(d *launch.LaneDraft, project *dirtar.Project) error {
	local, err := taskdir.Open(d.Task.Path, "local")
	if err != nil {
		return err
	}
	defer local.Close()
	if err := local.Symlink("../../alloc", "alloc"); err != nil || !d.Overrides.Jobspec.Chroot && d.Lane.Container == nil {
		return err
	}
	_, err = project.Dir.Lstat("alloc/data")
	if _, notLink := project.Dir.Readlink("alloc"); notLink == nil || !errors.Is(err, fs.ErrNotExist) {
		return nil // the project has its own directory there, whose changes are output too
	}
	return project.Link("../../alloc/data", "alloc/data")
}
