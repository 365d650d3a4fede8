package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// emptyLayer is always the lowest layer, because a read-only overlay needs at least two.
const emptyLayer = "empty"

// stack holds an image's layers, topmost first. The layers have short names in the working directory, because all
// options of a mount must fit in one page.
type stack struct {
	layers   []string
	metacopy bool
}

// newStack creates a symbolic link in the working directory for each layer in dirs, which lists the lowest layer first.
func newStack(dirs []string) (s stack, err error) {
	for i, dir := range slices.Backward(dirs) {
		if !slices.Contains(dirs[i+1:], dir) { // overlayfs rejects a repeated layer, and the upper copy hides the lower one anyway
			s.layers = append(s.layers, strconv.Itoa(i))
			err = cmp.Or(err, os.Symlink(dir, strconv.Itoa(i)))
		}
	}
	return s, cmp.Or(err, os.Mkdir(emptyLayer, 0o755))
}

// mount creates target, and mounts the overlay there. The overlay stores its changes in the directory writable. If
// writable is "", the overlay is read-only.
func (s stack) mount(target, writable string) error {
	// With xino, all files report the same device number as the root.
	options := "index=off,xino=on,lowerdir=" + strings.Join(append(slices.Clone(s.layers), emptyLayer), ":")
	if s.metacopy {
		options += ",metacopy=on"
	}
	err := os.Mkdir(target, 0o700)
	if writable != "" {
		options += fmt.Sprintf(",upperdir=%[1]s/upper,workdir=%[1]s/work", writable)
		err = cmp.Or(err, os.MkdirAll(writable+"/upper", 0o755), os.Mkdir(writable+"/work", 0o700))
	}
	// Without volatile (Linux 5.10), unmounting waits for all dirty data of the disk.
	if err == nil && unix.Mount("overlay", target, "overlay", unix.MS_NODEV, options+",volatile") != nil {
		err = unix.Mount("overlay", target, "overlay", unix.MS_NODEV, options)
	}
	if err != nil {
		return fmt.Errorf("mount the image with overlayfs, which needs weights_dir and Nomad's data_dir on local file systems: %w", err)
	}
	return nil
}

// mapOwners returns a stack whose files have the host's IDs. It needs Linux 5.19, and a file system with ID-mapped mounts.
func (s stack) mapOwners(users *os.File) (mapped stack, _ error) {
	for _, layer := range s.layers {
		mount, err := clone(layer)
		if err != nil {
			return mapped, err
		}
		name := "m" + layer
		attr := &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(users.Fd())}
		if err := cmp.Or(unix.MountSetattr(int(mount.Fd()), "", unix.AT_EMPTY_PATH, attr), os.Mkdir(name, 0o700), attach(mount, name), mount.Close()); err != nil {
			return mapped, err
		}
		mapped.layers = append(mapped.layers, name)
	}
	return mapped, mapped.mount("mapped", "")
}

// changeOwners is the fallback for mapOwners that works on any kernel. It adds a layer in dir that has the metadata
// of every file, but no data.
func (s stack) changeOwners(ctx context.Context, id identity, dir string) (stack, error) {
	const root = "changed"
	s.metacopy = true
	if err := s.mount(root, dir); err != nil {
		return s, err
	}
	err := filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		var stat unix.Stat_t
		if err := cmp.Or(err, ctx.Err(), unix.Lstat(path, &stat)); err != nil {
			return ignoreMissing(err) // a directory of a single layer lists its whiteouts
		}
		err = os.Lchown(path, id.uids.onHost(int(stat.Uid)), id.gids.onHost(int(stat.Gid)))
		if err == nil && stat.Mode&unix.S_IFMT == unix.S_IFREG && stat.Mode&(unix.S_ISUID|unix.S_ISGID) != 0 { // chown has cleared these bits
			err = unix.Chmod(path, stat.Mode&^unix.S_IFMT)
		}
		return err
	})
	s.layers = append([]string{dir + "/upper"}, s.layers...)
	return s, cmp.Or(err, unix.Unmount(root, unix.MNT_DETACH))
}

// clone returns a detached copy of the mounts at and below a path.
func clone(path string) (*os.File, error) {
	fd, err := unix.OpenTree(unix.AT_FDCWD, path, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_RECURSIVE)
	if err != nil {
		return nil, &fs.PathError{Op: "mount", Path: path, Err: err}
	}
	return os.NewFile(uintptr(fd), path), nil
}

func attach(mount *os.File, target string) error {
	return unix.MoveMount(int(mount.Fd()), "", unix.AT_FDCWD, target, unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_SYMLINKS)
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
