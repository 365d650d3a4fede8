package models

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/fleet/weights/cache"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/process"
)

// tmpfsSlack is added to the budget, because a tmpfs rounds each file up to whole pages.
const tmpfsSlack = 64 << 20

// parkingDir is the directory in RAM that holds a lane's shared directories. It belongs to the keeper's user, so
// ranks control only the content of the shared directories.
type parkingDir struct {
	// path is where the ranks see the directory, and own is where the keeper sees it.
	path, own string
	// tmpfs is nil if the directory is in /dev/shm.
	tmpfs *process.Tmpfs
	// versions is the cache's directory, if the ranks see it. Otherwise each model is mounted in tmpfs.
	versions string
}

func (p *Parking) makeParkingDir(laneDir lane.Dir, budgetBytes int64) (*parkingDir, error) {
	d := new(parkingDir)
	var err error
	if p.Lane.SeesMounts() || p.Lane.RunAsTenant {
		d.path = laneDir.ParkingMount()
		err = os.Mkdir(d.path, 0o711)
		if err == nil {
			d.tmpfs, err = p.Spawner.MountTmpfs(d.path, budgetBytes+tmpfsSlack)
		}
	}
	switch {
	case d.tmpfs != nil:
		d.own = d.tmpfs.Path()
	case p.Lane.RunAsTenant: // such a lane's ranks do not see the host's /dev/shm
		return nil, err
	default:
		d.path, err = laneDir.MakeSharedMemory()
		if err != nil {
			return nil, err
		}
		d.own = d.path
		p.warnOfSmallTmpfs(d.path, budgetBytes)
	}
	if !p.Lane.RunAsTenant {
		d.versions = p.protectVersions()
	}
	return d, nil
}

func (p *Parking) warnOfSmallTmpfs(path string, budgetBytes int64) {
	var stat unix.Statfs_t
	if unix.Statfs(path, &stat) != nil || stat.Blocks == 0 { // 0 blocks means no limit
		return
	}
	if free := int64(stat.Bavail) * stat.Bsize; free < budgetBytes {
		p.Warn(fmt.Sprintf("/dev/shm has only %d MiB free, which is less than park_memory: enlarge it, or loads may fail", free>>20))
	}
}

// protectVersions makes all cached versions read-only, since running ranks would not see a later mount.
// It returns their directory, or "" if the node has no cache.
func (p *Parking) protectVersions() string {
	dir := cache.VersionsDir(p.Lane.Node.WeightsDir)
	if _, err := os.Stat(dir); err != nil || p.Lane.Node.WeightsDir == "" {
		return ""
	}
	protect(p.Spawner, dir, p.Log)
	return dir
}

func sharedName(id int) string { return fmt.Sprintf("shared-%d", id) }
func filesName(id int) string  { return fmt.Sprintf("model-%d", id) }

// makeShared creates a model's shared directory, and returns its path for the ranks.
func (d *parkingDir) makeShared(id int, user *process.Credential) (string, error) {
	own := filepath.Join(d.own, sharedName(id))
	err := os.Mkdir(own, 0o700)
	if err == nil && user != nil {
		err = os.Lchown(own, user.UID, user.GID)
	}
	if err != nil {
		return "", fmt.Errorf("create the model's shared directory: %w", err)
	}
	return filepath.Join(d.path, sharedName(id)), nil
}

// expose returns the path at which running ranks can read a cached version.
func (d *parkingDir) expose(id int, dir string) (string, error) {
	if d.versions != "" || d.tmpfs == nil {
		return dir, nil
	}
	return filepath.Join(d.path, filesName(id)), d.tmpfs.MountReadOnly(dir, filesName(id))
}

func (d *parkingDir) sharedBytes(id int) (int64, error) {
	bytes, err := allocdir.Size(d.own, sharedName(id))
	if err != nil {
		return 0, fmt.Errorf("measure the model's shared directory: %w", err)
	}
	return bytes, nil
}

// remove undoes makeShared and expose.
func (d *parkingDir) remove(id int) error {
	err := allocdir.RemoveAll(d.own, sharedName(id))
	if d.tmpfs != nil {
		if unmountErr := d.tmpfs.Unmount(filesName(id)); !errors.Is(unmountErr, fs.ErrNotExist) {
			err = errors.Join(err, unmountErr)
		}
	}
	return err
}
