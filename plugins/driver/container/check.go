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

// layerFileSystems lists the file systems that can hold the whiteouts and attributes of layers.
var layerFileSystems = []int64{unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, unix.TMPFS_MAGIC, zfsMagic}

const zfsMagic = 0x2fc12fc1

// Check returns an error if this node cannot run images. dirs are the directories that will hold layers. They need
// not exist, and are "" if unknown.
func Check(dirs ...string) error {
	if os.Geteuid() != 0 {
		return errors.New("images need a Nomad client that runs as root")
	}
	if err := checkFileSystem("overlay"); err != nil {
		return fmt.Errorf("images need overlayfs, and the mount API of Linux 5.2 or RHEL 8: %w", err)
	}
	for _, dir := range dirs {
		var disk unix.Statfs_t
		for at := dir; unix.Statfs(at, &disk) != nil && at != filepath.Dir(at); {
			at = filepath.Dir(at)
		}
		if dir != "" && !slices.Contains(layerFileSystems, disk.Type) {
			return fmt.Errorf("images need %s on a local file system, such as ext4 or XFS", dir)
		}
	}
	ids := idMap{firstSubordinate: gang.FirstSubordinateID}.forFiles()
	users, err := newUserNamespace(gang.FirstSubordinateID, ids, ids)
	if err != nil {
		return fmt.Errorf("images need user namespaces: %w", err)
	}
	return users.Close()
}

// CheckSIF returns an error if this node lacks the additional features that mounting a SIF file needs.
func CheckSIF() error {
	if checkFileSystem("squashfs") != nil || !exists(loopControl) {
		return errors.New("images of earlier releases need the kernel modules loop and squashfs; gangd model remove has one imported again")
	}
	return nil
}

// checkFileSystem returns an error unless the kernel supports a file system. It loads the kernel module if necessary.
func checkFileSystem(name string) error {
	fd, err := unix.Fsopen(name, unix.FSOPEN_CLOEXEC)
	if err != nil {
		return err
	}
	return unix.Close(fd)
}
