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

// accessor returns the user as whom the keeper must access a checkpoint_dir, or nil if the keeper can use its own user.
//
// It returns the task's user if the file system squashes root and the directory belongs to that user. Write access
// alone is not enough: in a directory that all users can write, one user could create another user's gang directory,
// or remove its locks.
func accessor(dir string, user *process.Credential) *process.Credential {
	owned := false
	if dir != "" && user != nil {
		_ = user.Do(func() error {
			info, err := os.Stat(dir)
			owned = err == nil && int(info.Sys().(*syscall.Stat_t).Uid) == user.UID
			return nil
		})
	}
	if owned && errors.Is(os.Chown(dir, user.UID, -1), fs.ErrPermission) { // a probe that changes nothing
		return user
	}
	return nil
}

// setUpDirs calls f with access to the checkpoint directories. If the checkpoint_dir denies access, the gang fails
// without a retry, because another attempt would get the same error.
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
