package checkpoints

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/process"
)

// accessor returns the user as whom the keeper must use a checkpoint_dir, or nil for itself. That is
// the task's user if the file system squashes root and the directory is that user's. In a directory
// that all users can write, one could prepare another's gang directory or remove its locks.
func accessor(dir string, user *process.Credential) *process.Credential {
	owned := false
	if dir != "" && user != nil {
		_ = user.Do(func() error {
			info, err := os.Stat(dir)
			owned = err == nil && int(info.Sys().(*syscall.Stat_t).Uid) == user.UID
			return nil
		})
	}
	if owned && errors.Is(os.Chown(dir, user.UID, -1), fs.ErrPermission) { // it changes nothing
		return user
	}
	return nil
}

// setUpDirs calls f with access to the checkpoint directories. A checkpoint_dir that denies
// access fails the gang at once, because another attempt would meet the same.
func (m member) setUpDirs(f func() error) error {
	err := m.accessor.Do(f)
	if m.Settings.SharedDir == "" || !errors.Is(err, fs.ErrPermission) {
		return err
	}
	remedy := "export it with no_root_squash"
	if user := m.task.User; user != nil && m.accessor == nil {
		remedy += fmt.Sprintf(", or make the task's user (UID %d) its owner", user.UID)
	}
	return fmt.Errorf("%w: checkpoint_dir %s denies access, as NFS does with root_squash; %s: %w", machine.ErrInput, m.Settings.SharedDir, remedy, err)
}
