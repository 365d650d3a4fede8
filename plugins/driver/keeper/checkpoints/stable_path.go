package checkpoints

// Lightning and Hugging Face Trainer store the real path of the checkpoint directory in their saves. That path must
// therefore be the same in every attempt, and a symbolic link is not enough. A rank gets one of two paths:
//
//   - The fixed path, checkpointMount. The keeper uses it if it can mount the directory there for the
//     rank, or can add that mount to the launcher's arguments.
//   - Otherwise a named path, which is NAME.rank-N in namedPathsDir. If the keeper can create mounts, it
//     mounts the directory at that path, and leaves a symbolic link for a launcher that does not see the
//     mount. If it cannot, it moves the directory to that path.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/process"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

// checkpointMount is the fixed path of a checkpoint directory's parent. Stored checkpoints contain it, so it must never change.
const checkpointMount = "/run/gangd-rank"

// canMount reports whether this process can create mounts, which needs CAP_SYS_ADMIN.
var canMount = sync.OnceValue(func() bool { return process.OnDisposableThread(process.UnshareMounts) == nil })

// place prepares and returns the path at which a rank will see the parent of its checkpoint directory.
func (d *Dirs) place(ctx context.Context, rank int, post func(machine.Event)) (string, error) {
	m := d.member
	bind := m.lane.LauncherBind()
	switch {
	case canMount() && m.lane.SeesMounts():
		return checkpointMount, nil
	case m.Settings.SharedDir != "":
		return filepath.Join(m.parent(rank)), nil
	case canMount() && bind != nil && bind.Engine:
		return checkpointMount, m.moveForEngine(rank)
	case canMount() && bind != nil:
		return checkpointMount, nil
	case canMount():
		return d.linkNamedPath(ctx, rank, post)
	}
	return d.moveToNamedPath(ctx, rank, post)
}

func (m member) moveForEngine(rank int) error {
	source := m.engineSource(rank)
	if err := makeTraversable(filepath.Dir(source)); err != nil {
		return err
	}
	return m.home(rank).moveTo(source)
}

// releasePaths undoes place, and returns each directory to its home.
func (d *Dirs) releasePaths() error {
	var errs []error
	for _, c := range d.claims {
		errs = append(errs, c.release())
	}
	d.claims = nil
	for rank := range d.paths {
		errs = append(errs, d.member.home(rank).moveBack(d.member.engineSource(rank)))
	}
	return errors.Join(errs...)
}

// linkNamedPath makes the named path a directory that holds a symbolic link, and returns the link's path. Other lanes
// see only a link into an allocation that they cannot enter.
func (d *Dirs) linkNamedPath(ctx context.Context, rank int, post func(machine.Event)) (string, error) {
	path, err := d.claimNamedPath(ctx, rank, home{}, post)
	if err != nil {
		return "", err
	}
	if err := makeTraversable(path); err != nil {
		return "", err
	}
	d.linked = true
	link := filepath.Join(path, savedir.ParentName(rank))
	return link, os.Symlink(filepath.Join(d.member.parent(rank)), link)
}

func (d *Dirs) moveToNamedPath(ctx context.Context, rank int, post func(machine.Event)) (string, error) {
	from := d.member.home(rank)
	path, err := d.claimNamedPath(ctx, rank, from, post)
	if err != nil {
		return "", err
	}
	err = from.moveTo(path)
	if errors.Is(err, syscall.EXDEV) {
		d.log.Warn(EnvDir+" will differ between attempts: put state_dir on the file system of Nomad's allocations", "path", path)
		return filepath.Join(d.member.parent(rank)), nil
	}
	if err != nil {
		return "", err
	}
	return path, os.Chmod(path, 0o700) // the allocation directory no longer keeps other users out
}

// claimNamedPath claims a rank's named path. It waits for an earlier attempt that still runs on this machine, but
// never for another gang.
func (d *Dirs) claimNamedPath(ctx context.Context, rank int, from home, post func(machine.Event)) (string, error) {
	m := &d.member
	if err := makeTraversable(namedPathsDir(m.lane)); err != nil {
		return "", err
	}
	var claimed *claim
	take := func() (err error) {
		path := filepath.Join(namedPathsDir(m.lane), fmt.Sprintf("%s.%s", filepath.Base(m.pathName), savedir.ParentName(rank)))
		claimed, err = takeClaim(path, holder{Gang: m.run.GetGang(), Home: from})
		return err
	}
	err := awaitEarlierAttempts(ctx, m.run, post, take)
	if errors.Is(err, errOtherGang) {
		m.pathName = taskdir.RunName(m.run)
		err = take()
	}
	if err != nil {
		return "", err
	}
	d.claims = append(d.claims, claimed)
	return claimed.path, nil
}

// makeTraversable creates a directory that other users can traverse but not list, regardless of the umask.
func makeTraversable(dir string) error {
	if err := os.MkdirAll(dir, 0o711); err != nil {
		return err
	}
	return os.Chmod(dir, 0o711)
}

// BindInLauncher returns a rank's command, with the mount of its directory if the launcher has an option for that.
func (d *Dirs) BindInLauncher(argv []string, local int) []string {
	m := d.member
	bind := m.lane.LauncherBind()
	if bind == nil || m.Settings.SharedDir != "" {
		return argv
	}
	rank := m.First + local
	return bind.Insert(argv, filepath.Join(m.parent(rank)), d.paths[m.DirOf(rank)])
}
