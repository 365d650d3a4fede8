package allocdir

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/plugins/driver/process"
)

// OfRanks is the directory that Separate creates.
func (d Dir) OfRanks() Dir { return Dir(filepath.Join(string(d), ranksName)) }

// Separate gives the ranks an allocation directory of their own, unless they have one. It must precede the
// lane's first process. volumes are the paths of the task's mounts.
//
// A restarting Nomad client makes Shared and its entries world-writable, as root and through symbolic links,
// so the ranks get a copy. rename(2) works only within one mount, so the task directory moves beside that
// copy, and leaves a link for Nomad.
func (d Dir) Separate(task string, volumes []string) error {
	if d.separated(task) {
		return nil
	}
	ranks := d.OfRanks()
	err := cmp.Or(
		RemoveAll(string(d), ranksName), os.Mkdir(string(ranks), 0o755), os.Chmod(string(ranks), 0o755), d.copyShared(volumes),
		ranks.protectLogs(), d.protectLogs(), // a launcher's daemon sees the original
		d.protectSecrets(task), os.Symlink(filepath.Join(ranksName, task), ranks.join(task)),
	)
	if err != nil {
		return err
	}
	return d.exchange(task)
}

// View shows OfRanks in place of the directory.
func (d Dir) View(volumes []string) process.Isolation {
	view := process.Isolation{
		Replace: []process.Bind{{Source: string(d.OfRanks()), Target: string(d)}},
		Keep:    []string{d.join(privateName), d.Logs()},
	}
	for _, path := range volumes {
		if strings.HasPrefix(path, d.Shared()+"/") {
			view.Keep = append(view.Keep, path)
		}
	}
	return view
}

// GiveTaskDirs lets a user delete the task's local and tmp despite the sticky bit that Separate sets.
func (d Dir) GiveTaskDirs(task string, uid int) error {
	return cmp.Or(ignoreMissing(os.Lchown(d.join(task, "local"), uid, -1)), ignoreMissing(os.Lchown(d.join(task, "tmp"), uid, -1)))
}

func (d Dir) separated(task string) bool {
	_, err := os.Readlink(d.join(task))
	return err == nil
}

// exchange swaps the task directory and the link. It is atomic if the file system allows, because Nomad may be using the path.
func (d Dir) exchange(task string) error {
	a, b, spare := d.join(task), d.OfRanks().join(task), d.OfRanks().join(ranksName)
	if err := unix.Renameat2(unix.AT_FDCWD, a, unix.AT_FDCWD, b, unix.RENAME_EXCHANGE); err != unix.EINVAL {
		return os.NewSyscallError("move the task directory", err)
	}
	return cmp.Or(os.Rename(b, spare), os.Rename(a, b), os.Rename(spare, a))
}

// copyShared links the files of artifacts and templates. If they moved, Nomad would render them again and restart the task.
func (d Dir) copyShared(volumes []string) error {
	return filepath.WalkDir(d.Shared(), func(path string, entry fs.DirEntry, err error) error {
		copied, mounted := d.OfRanks().Shared()+path[len(d.Shared()):], path == d.Logs() || slices.Contains(volumes, path)
		switch {
		case err != nil, mounted && !entry.IsDir():
			return err
		case mounted:
			return cmp.Or(os.Mkdir(copied, 0o755), fs.SkipDir)
		case !entry.IsDir():
			return os.Link(path, copied)
		}
		var stat unix.Stat_t
		if err := unix.Lstat(path, &stat); err != nil {
			return err
		}
		return cmp.Or(os.Mkdir(copied, 0o700), os.Chown(copied, int(stat.Uid), int(stat.Gid)), unix.Chmod(copied, stat.Mode&^unix.S_IFMT))
	})
}

func (d Dir) protectLogs() error {
	return cmp.Or(protectEntries(d.Shared()), os.Lchown(d.Logs(), 0, -1), os.Chmod(d.Logs(), 0o755))
}

// protectSecrets covers the paths of the socket and the tokens, which a restarting Nomad client
// creates again and then changes by name. It does not reset the permissions of these directories.
func (d Dir) protectSecrets(task string) error {
	return cmp.Or(protectEntries(d.join(task)), ignoreMissing(protectEntries(d.join(task, "secrets"))), ignoreMissing(protectEntries(d.join(task, "private"))))
}

// protectEntries lets users replace only their own entries of a directory. With fs.protected_symlinks, root does not follow their links.
func protectEntries(dir string) error {
	return cmp.Or(os.Chown(dir, 0, -1), os.Chmod(dir, fs.ModeSticky|0o777))
}
