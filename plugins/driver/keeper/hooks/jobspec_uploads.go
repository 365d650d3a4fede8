package hooks

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
)

// gangdLocalDirs are the directories in local/ that the keeper creates for itself.
var gangdLocalDirs = []string{"checkpoints", "gang-files", "inputs", "output", "resume"}

// copyJobspecUploads copies a translated job's uploaded files into local/. They replace its artifact and
// dispatch_payload blocks, whose files Nomad puts there. The job's templates and volumes take precedence.
//
// Links would not do: a job that writes local/NAME from $GANGD_FILES_DIR/NAME would truncate its own input.
func copyJobspecUploads(d *launch.LaneDraft) error {
	if d.Overrides.Jobspec == nil || len(d.Overrides.Files) == 0 {
		return nil
	}
	local, err := taskdir.Open(d.Task.Path, "local")
	if err != nil {
		return err
	}
	defer local.Close()
	for _, name := range slices.Sorted(maps.Keys(d.Overrides.Files)) {
		top, _, _ := strings.Cut(name, "/")
		entry := filepath.Join("local", name)
		if slices.Contains(gangdLocalDirs, top) || onVolume(d, d.Task.Join(entry)) || overlapsMount(d, entry) {
			continue
		}
		err := d.Task.User.Do(func() error { return copyUpload(local, name) })
		if err != nil && !errors.Is(err, fs.ErrExist) && !errors.Is(err, syscall.ENOTDIR) {
			return fmt.Errorf("copy %s into local/: %w", name, err)
		}
	}
	return nil
}

// overlapsMount reports whether one of the job's mounts may be at, above or below a path in the task directory.
func overlapsMount(d *launch.LaneDraft, name string) bool {
	file := "/" + name + "/"
	return slices.ContainsFunc(slices.Concat(d.Overrides.Volumes, d.Overrides.Jobspec.Binds), func(v gang.Volume) bool {
		mount := filepath.Join("/", v.Destination) + "/"
		return strings.HasPrefix(mount, file) || strings.HasPrefix(file, mount)
	})
}

// copyUpload copies one of the gang's files to the same name in local/. It fails if that name exists.
func copyUpload(local *os.Root, name string) error {
	source, err := local.Open(filepath.Join(filepath.Base(taskdir.Files), name))
	if err != nil {
		return err
	}
	defer source.Close()
	info, err := source.Stat()
	if err != nil {
		return err
	}
	if err := local.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	target, err := local.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, info.Mode().Perm())
	if err != nil {
		return err
	}
	_, err = io.Copy(target, source)
	return errors.Join(err, target.Close())
}
