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
	// rankPath is where the ranks see the directory, and keeperPath is where the keeper sees it.
	rankPath, keeperPath string
	// tmpfs is nil if the directory is in /dev/shm.
	tmpfs *process.Tmpfs
	// versionsDir is the cache's directory of model versions, if the ranks can see it. If it is empty, each model is
	// mounted in tmpfs.
	versionsDir string
}

func (p *Parking) makeParkingDir(laneDir lane.Dir, budgetBytes int64) (*parkingDir, error) {
	d := new(parkingDir)
	var err error
	if p.Lane.SeesMounts() || p.Lane.RunAsTenant {
		d.rankPath = laneDir.ParkingMount()
		err = os.Mkdir(d.rankPath, 0o711)
		if err == nil {
			d.tmpfs, err = p.Spawner.MountTmpfs(d.rankPath, budgetBytes+tmpfsSlack)
		}
	}
	switch {
	case d.tmpfs != nil:
		d.keeperPath = d.tmpfs.Path()
	case p.Lane.RunAsTenant: // such a lane's ranks do not see the host's /dev/shm
		return nil, err
	default:
		d.rankPath, err = laneDir.MakeSharedMemory()
		if err != nil {
			return nil, err
		}
		d.keeperPath = d.rankPath
		p.warnOfSmallTmpfs(d.rankPath, budgetBytes)
	}
	if !p.Lane.RunAsTenant {
		d.versionsDir = p.protectVersions()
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
	mountReadOnly(p.Spawner, dir, p.Log)
	return dir
}

func sharedName(id int) string { return fmt.Sprintf("shared-%d", id) }
func filesName(id int) string  { return fmt.Sprintf("model-%d", id) }

// makeShared creates a model's shared directory, and returns its path for the ranks.
func (d *parkingDir) makeShared(id int, user *process.Credential) (string, error) {
	dir := filepath.Join(d.keeperPath, sharedName(id))
	err := os.Mkdir(dir, 0o700)
	if err == nil && user != nil {
		err = os.Lchown(dir, user.UID, user.GID)
	}
	if err != nil {
		return "", fmt.Errorf("create the model's shared directory: %w", err)
	}
	return filepath.Join(d.rankPath, sharedName(id)), nil
}

// expose returns the path at which running ranks can read a cached version.
func (d *parkingDir) expose(id int, dir string) (string, error) {
	if d.versionsDir != "" || d.tmpfs == nil {
		return dir, nil
	}
	return filepath.Join(d.rankPath, filesName(id)), d.tmpfs.MountReadOnly(dir, filesName(id))
}

func (d *parkingDir) sharedBytes(id int) (int64, error) {
	bytes, err := allocdir.Size(d.keeperPath, sharedName(id))
	if err != nil {
		return 0, fmt.Errorf("measure the model's shared directory: %w", err)
	}
	return bytes, nil
}

// remove undoes makeShared and expose.
func (d *parkingDir) remove(id int) error {
	err := allocdir.RemoveAll(d.keeperPath, sharedName(id))
	if d.tmpfs != nil {
		if unmountErr := d.tmpfs.Unmount(filesName(id)); !errors.Is(unmountErr, fs.ErrNotExist) {
			err = errors.Join(err, unmountErr)
		}
	}
	return err
}
