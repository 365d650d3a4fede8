package allocdir

import (
	"errors"
	"io/fs"
	"os"
	"slices"
)

// ProtectLogs keeps the lane's user from changing Nomad's logs.
// It does not change volumes, which are the paths of the task's mounts.
func (d Dir) ProtectLogs(volumes []string) error {
	if slices.Contains(volumes, d.Shared()) {
		return nil
	}
	uid := os.Geteuid()
	err := errors.Join(os.Chown(d.Shared(), uid, -1), os.Chmod(d.Shared(), fs.ModeSticky|0o777))
	if slices.Contains(volumes, d.Logs()) {
		return err
	}
	return errors.Join(err, os.Lchown(d.Logs(), uid, -1), os.Chmod(d.Logs(), 0o755))
}
