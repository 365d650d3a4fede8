package checkpoints

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

// movedDirName is the name of two directories that hold moved checkpoint directories. One is in an allocation (see
// engineSource), and the other is beside the allocations (see namedPathsDir).
const movedDirName = ".gangd-checkpoints"

// parent returns the current location of the parent of a rank's checkpoint directory, as arguments for taskdir.Open.
//
// The directory may have been moved from its home during the run, and it stays moved if its keeper is killed. The
// result is valid only while the keeper lives, because the next attempt on this machine takes over a named path.
func (m member) parent(rank int) (base, name string) {
	if m.Settings.SharedDir != "" {
		return m.Settings.SharedDir, filepath.Base(m.run.GetGang())
	}
	h := m.home(rank)
	for _, moved := range []string{m.engineSource(rank), claimedBy(namedPathsDir(m.lane), h)} {
		if _, err := os.Lstat(moved); err == nil {
			return filepath.Dir(moved), filepath.Base(moved)
		}
	}
	return h.Task, filepath.Join(h.Run, h.Name)
}

// engineSource returns the location of a directory while Docker or Podman mounts it. In NOMAD_TASK_DIR, a rank could
// replace the directory with a link to any directory of the host.
func (m member) engineSource(rank int) string {
	return filepath.Join(string(m.lane.AllocDir), movedDirName, taskdir.RunName(m.run)+"."+m.home(rank).Name)
}

// namedPathsDir returns the directory that holds the named paths, with symbolic links resolved.
//
// The directory is normally on the allocations' file system. It is in state_dir if the template has an unknown
// launcher, or if its entry in state_dir is a link. Nodes that share a machine link that entry to one directory.
func namedPathsDir(c lane.Config) string {
	dir := lane.CheckpointPaths(c.Node.StateDir)
	_, err := os.Readlink(dir)
	unknownLauncher := !c.SeesMounts() && c.LauncherBind() == nil
	if err != nil && !unknownLauncher {
		dir = filepath.Join(filepath.Dir(string(c.AllocDir)), movedDirName)
	}
	if resolved, err := filepath.EvalSymlinks(dir); err == nil {
		return resolved
	}
	return dir
}

// Purge moves the directories of a closed lane back to their homes. It also frees the named paths of allocations that are gone.
func Purge(c lane.Config) error {
	var errs []error
	sources := filepath.Join(string(c.AllocDir), movedDirName)
	entries, _ := os.ReadDir(sources) // the directory is missing unless a container engine has run
	for _, entry := range entries {
		extension := filepath.Ext(entry.Name())
		run := filepath.Join(taskdir.Checkpoints, strings.TrimSuffix(entry.Name(), extension))
		from := home{Task: c.TaskDir, Run: run, Name: strings.TrimPrefix(extension, ".")}
		errs = append(errs, from.moveBack(filepath.Join(sources, entry.Name())))
	}
	errs = append(errs, os.RemoveAll(sources))
	for _, path := range claimedPaths(namedPathsDir(c)) {
		errs = append(errs, releaseAbandoned(path, c.TaskDir))
	}
	return errors.Join(errs...)
}

// home is the original location of a checkpoint directory's parent in the task directory: Task/Run/Name.
type home struct {
	Task string `json:"task"`
	Run  string `json:"run"`
	Name string `json:"name"`
}

func (m member) home(rank int) home {
	return home{Task: m.task.Path, Run: taskdir.RunCheckpoints(m.run), Name: savedir.ParentName(m.DirOf(rank))}
}

func (h home) moveTo(path string) error {
	return h.inRunDir(func(dir int) error { return unix.Renameat(dir, h.Name, unix.AT_FDCWD, path) })
}

// moveBack moves the directory at path, if there is one, back to its home. If the home was deleted, it deletes the
// directory too.
func (h home) moveBack(path string) error {
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	err := h.inRunDir(func(dir int) error { return unix.Renameat(unix.AT_FDCWD, path, dir, h.Name) })
	if errors.Is(err, fs.ErrNotExist) {
		return os.RemoveAll(path)
	}
	return err
}

// inRunDir calls f with a descriptor of the run's directory, which it reaches without following links.
func (h home) inRunDir(f func(dir int) error) error {
	root, err := taskdir.Open(h.Task, h.Run)
	if err != nil {
		return err
	}
	defer root.Close()
	dir, err := root.Open(".")
	if err != nil {
		return err
	}
	defer dir.Close()
	return f(int(dir.Fd()))
}
