package container

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/gang"
)

// unsuitable lists the file systems that cannot hold the whiteouts and attributes of layers.
var unsuitable = []int64{unix.NFS_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC, unix.OVERLAYFS_SUPER_MAGIC, unix.RAMFS_MAGIC}

// Check returns why this node cannot run images from the cache in dir, which need not exist, or nil.
func Check(dir string) error {
	if os.Geteuid() != 0 {
		return errors.New("images need a Nomad client that runs as root")
	}
	overlay, err := unix.Fsopen("overlay", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return fmt.Errorf("images need Linux 5.8 with overlayfs: %w", err)
	}
	unix.Close(overlay)
	var disk unix.Statfs_t
	for unix.Statfs(dir, &disk) != nil && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
	}
	if slices.Contains(unsuitable, disk.Type) {
		return errors.New("images need weights_dir on a local file system, such as ext4 or XFS")
	}
	ids := idMap{first: gang.FirstSubordinateID}.forFiles()
	users, err := newUserNamespace(gang.FirstSubordinateID, ids, ids)
	if err != nil {
		return fmt.Errorf("images need user namespaces: %w", err)
	}
	return users.Close()
}
