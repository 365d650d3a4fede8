package hooks

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
)

// gangdLocalDirs are the directories in local/ that the keeper creates for itself.
var gangdLocalDirs = []string{"checkpoints", "gang-files", "inputs", "output", "resume"}

// linkJobspecFiles links a translated job's uploaded files into local/. They replace its artifact and dispatch_payload
// blocks, whose files Nomad puts there. The job's templates and volumes take precedence.
func linkJobspecFiles(d *launch.LaneDraft) error {
	if d.Overrides.Jobspec == nil {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(d.Overrides.Files)) {
		if top, _, _ := strings.Cut(name, "/"); slices.Contains(gangdLocalDirs, top) {
			continue
		}
		if err := linkIntoLocal(d, name); err != nil {
			return fmt.Errorf("link %s into local/: %w", name, err)
		}
	}
	return nil
}

// linkIntoLocal links the first part of a file's path that local/ lacks, which may be one of its directories.
func linkIntoLocal(d *launch.LaneDraft, name string) error {
	parent := "local"
	target := taskdir.Files
	for part := range strings.SplitSeq(name, "/") {
		target = filepath.Join(target, part)
		entry := filepath.Join(parent, part)
		if onVolume(d, d.Task.Join(entry)) || holdsMountPoint(d, entry) {
			return nil
		}
		isDir, err := linkUnlessPresent(d, parent, part, target)
		if err != nil || !isDir {
			return err
		}
		parent = entry
	}
	return nil
}

// holdsMountPoint reports whether one of the job's mounts may be at or below a path in the task directory. A link
// would redirect that mount.
func holdsMountPoint(d *launch.LaneDraft, name string) bool {
	return slices.ContainsFunc(slices.Concat(d.Overrides.Volumes, d.Overrides.Jobspec.Binds), func(v gang.Volume) bool {
		return strings.HasPrefix(filepath.Join("/", v.Destination)+"/", "/"+name+"/")
	})
}

// linkUnlessPresent creates a link in parent. If the name exists, it reports whether that is a directory.
func linkUnlessPresent(d *launch.LaneDraft, parent, name, target string) (isDir bool, _ error) {
	dir, err := taskdir.Open(d.Task.Path, parent)
	if err != nil {
		return false, err
	}
	defer dir.Close()
	if info, err := dir.Lstat(name); !errors.Is(err, fs.ErrNotExist) {
		return err == nil && info.IsDir(), err
	}
	relative, _ := filepath.Rel(parent, target) // both are in the task directory
	if err := dir.Symlink(relative, name); err != nil {
		return false, err
	}
	return false, d.Task.User.Chown(dir, name)
}
