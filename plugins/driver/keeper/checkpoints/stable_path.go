package checkpoints

// Lightning and Hugging Face Trainer store the real path of the checkpoint directory in their saves, so
// that path must not depend on the attempt, and a link is not enough. A rank gets one of two paths:
//
//   - The fixed path, checkpointMount, if the keeper can mount the directory there for the rank, or
//     can add that mount to the launcher's arguments.
//   - Otherwise a named path, NAME.rank-N in namedPathsDir. A keeper that can mount does so there, and
//     leaves a link for a launcher that does not see the mount. One that cannot moves the directory there.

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
func (c *Dirs) place(ctx context.Context, rank int, post func(machine.Event)) (string, error) {
	m := c.member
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
		return c.linkNamedPath(ctx, rank, post)
	}
	return c.moveToNamedPath(ctx, rank, post)
}

func (m member) moveForEngine(rank int) error {
	source := m.engineSource(rank)
	if err := makeTraversable(filepath.Dir(source)); err != nil {
		return err
	}
	return m.home(rank).moveTo(source)
}

// releasePaths undoes place, and returns each directory to its home.
func (c *Dirs) releasePaths() error {
	var errs []error
	for _, taken := range c.claims {
		errs = append(errs, taken.release())
	}
	c.claims = nil
	for rank := range c.paths {
		errs = append(errs, c.member.home(rank).moveBack(c.member.engineSource(rank)))
	}
	return errors.Join(errs...)
}

// linkNamedPath makes the named path a symbolic link. Other lanes see only a link into an allocation that they cannot enter.
func (c *Dirs) linkNamedPath(ctx context.Context, rank int, post func(machine.Event)) (string, error) {
	path, err := c.claimNamedPath(ctx, rank, home{}, post)
	if err != nil {
		return "", err
	}
	if err := makeTraversable(path); err != nil {
		return "", err
	}
	c.linked = true
	link := filepath.Join(path, savedir.ParentName(rank))
	return link, os.Symlink(filepath.Join(c.member.parent(rank)), link)
}

func (c *Dirs) moveToNamedPath(ctx context.Context, rank int, post func(machine.Event)) (string, error) {
	from := c.member.home(rank)
	path, err := c.claimNamedPath(ctx, rank, from, post)
	if err != nil {
		return "", err
	}
	err = from.moveTo(path)
	if errors.Is(err, syscall.EXDEV) {
		c.log.Warn(EnvDir+" will differ between attempts: put state_dir on the file system of Nomad's allocations", "path", path)
		return filepath.Join(c.member.parent(rank)), nil
	}
	if err != nil {
		return "", err
	}
	return path, os.Chmod(path, 0o700) // the allocation directory no longer keeps other users out
}

// claimNamedPath claims a rank's named path. It waits for an earlier attempt that still runs on this machine, but
// never for another gang.
func (c *Dirs) claimNamedPath(ctx context.Context, rank int, from home, post func(machine.Event)) (string, error) {
	m := &c.member
	if err := makeTraversable(namedPathsDir(m.lane)); err != nil {
		return "", err
	}
	var taken *claim
	take := func() (err error) {
		path := filepath.Join(namedPathsDir(m.lane), fmt.Sprintf("%s.%s", filepath.Base(m.pathName), savedir.ParentName(rank)))
		taken, err = takeClaim(path, holder{Gang: m.run.GetGang(), Home: from})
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
	c.claims = append(c.claims, taken)
	return taken.path, nil
}

// makeTraversable creates a directory that other users can traverse but not list, regardless of the umask.
func makeTraversable(dir string) error {
	if err := os.MkdirAll(dir, 0o711); err != nil {
		return err
	}
	return os.Chmod(dir, 0o711)
}

// BindInLauncher returns a rank's command, with the mount of its directory if the launcher has an option for that.
func (c *Dirs) BindInLauncher(argv []string, local int) []string {
	m := c.member
	bind := m.lane.LauncherBind()
	if bind == nil || m.Settings.SharedDir != "" {
		return argv
	}
	rank := m.First + local
	return bind.Insert(argv, filepath.Join(m.parent(rank)), c.paths[m.DirOf(rank)])
}
