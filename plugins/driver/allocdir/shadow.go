package allocdir

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/plugins/driver/process"
)

// A shadow is a second allocation directory, which is stored in the first and mounted over it in the lane's mount
// namespace. The lane and Nomad use the same paths but different directories, so Nomad never encounters a link that a
// rank has created. The shadow starts with hard links to Nomad's files, which include the pipes of the task's logs.
//
// Nomad replaces tokens and templates in secrets/ while the task runs. The shadow's secrets/ therefore has symbolic
// links to a read-only mount of Nomad's secrets/, much like a secret volume in Kubernetes.
const (
	// shadowName is the shadow's name in the privateName directory of Nomad's allocation directory.
	shadowName = "shadow"
	// inShadowName is a marker file in the privateName directory of a shadow.
	inShadowName = "in-shadow"
	// nomadSecretsName is the read-only mount of Nomad's secrets, in the shadow's secretsName directory.
	nomadSecretsName = ".nomad"
)

// shadow returns the path of the shadow for a thread that has not mounted it.
func (d Dir) shadow() Dir { return Dir(d.join(privateName, shadowName)) }

func (d Dir) hasShadow() bool { return d != "" && exists(string(d.shadow())) }

func (d Dir) inShadow() bool { return exists(d.join(privateName, inShadowName)) }

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// makeShadow creates the shadow, and makes Nomad's directory inaccessible to all users but root.
func (d Dir) makeShadow(task string) error {
	if err := d.Restrict(nil); err != nil {
		return err
	}
	// The shadow is built under another name and then renamed, so that a driver that dies here leaves no partial shadow.
	draft := d.shadow() + ".new"
	if err := os.RemoveAll(string(draft)); err != nil {
		return err
	}
	if _, err := draft.WriteFile(inShadowName, nil); err != nil {
		return err
	}
	var leftEmpty []string
	for _, name := range tmpfsNames {
		leftEmpty = append(leftEmpty, d.join(task, name))
	}
	for _, name := range []string{sharedName, task} {
		if err := mirror(d.join(name), draft.join(name), leftEmpty, os.Link); err != nil {
			return fmt.Errorf("copy the allocation directory for the lane: %w", err)
		}
	}
	return os.Rename(string(draft), string(d.shadow()))
}

// mirror recreates the directory tree of from at to, with the same owners and modes, and calls link for all other
// entries. It omits the entries of the directories in leftEmpty.
func mirror(from, to string, leftEmpty []string, link func(source, target string) error) error {
	return filepath.WalkDir(from, func(source string, entry fs.DirEntry, err error) error {
		if err != nil {
			return ignoreMissing(err) // Nomad has rotated a log, or rendered a template
		}
		target := to + source[len(from):]
		if !entry.IsDir() {
			return ignoreMissing(link(source, target))
		}
		if err := copyDir(entry, target); err != nil {
			return err
		}
		if slices.Contains(leftEmpty, source) {
			return fs.SkipDir
		}
		return nil
	})
}

// copyDir copies a directory without its entries.
func copyDir(source fs.DirEntry, target string) error {
	info, err := source.Info()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(target, 0o700); err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t)
	if err := os.Chown(target, int(owner.Uid), int(owner.Gid)); err != nil {
		return err
	}
	return os.Chmod(target, info.Mode())
}

// mountShadow mounts the shadow over Nomad's directory in this thread's mount namespace.
func (d Dir) mountShadow(task string) error {
	if task != "" {
		if err := d.mountSecrets(task); err != nil {
			return fmt.Errorf("mount the lane's secrets: %w", err)
		}
	}
	err := unix.Mount(string(d.shadow()), string(d), "", unix.MS_BIND|unix.MS_REC, "")
	return os.NewSyscallError("mount over "+string(d), err)
}

// mountSecrets mounts a secrets tmpfs like Nomad's in the shadow. The host does not see it, so neither does `nomad alloc fs`.
func (d Dir) mountSecrets(task string) error {
	nomadSecrets := d.join(task, secretsName)
	var stat unix.Statfs_t
	if err := unix.Statfs(nomadSecrets, &stat); err != nil {
		return ignoreMissing(err)
	}
	point, err := Open(string(d.shadow()), filepath.Join(task, secretsName)) // follows no symbolic link that an earlier lane has left
	if err != nil {
		return err
	}
	defer point.Close()
	size := fmt.Sprintf("size=%d", stat.Blocks*uint64(stat.Bsize))
	if err := unix.Mount("tmpfs", fmt.Sprint("/proc/self/fd/", point.Fd()), "tmpfs", unix.MS_NOEXEC, size); err != nil {
		return err
	}

	laneSecrets := d.shadow().join(task, secretsName)
	readOnlyMount := filepath.Join(laneSecrets, nomadSecretsName)
	if err := os.Mkdir(readOnlyMount, 0o755); err != nil {
		return err
	}
	if err := unix.Mount(nomadSecrets, readOnlyMount, "", unix.MS_BIND, ""); err != nil {
		return err
	}
	if err := process.MakeReadOnly(readOnlyMount); err != nil {
		return err
	}
	return mirror(nomadSecrets, laneSecrets, nil, func(source, target string) error {
		// A relative link also works where a container or a chroot has the directory at /secrets.
		relative, err := filepath.Rel(filepath.Dir(target), readOnlyMount+source[len(nomadSecrets):])
		if err != nil {
			return err
		}
		return os.Symlink(relative, target)
	})
}

// MoveOut renames a path inside the directory to a path outside it. This thread must have the lane's view.
func (d Dir) MoveOut(path, to string) error {
	return d.bypassGuard(path, func(path string) error { return os.Rename(path, to) })
}

// LinkIn creates the directory path inside d, and fills it with hard links to the files of from, which is outside d
// and may be renamed meanwhile. It omits files that disappear. This thread must have the lane's view.
func (d Dir) LinkIn(from, path string) error {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return err
	}
	return d.bypassGuard(path, func(path string) error {
		dir, err := os.Open(from)
		if err != nil {
			return err
		}
		defer dir.Close()
		names, err := dir.Readdirnames(0)
		if err != nil {
			return err
		}
		for _, name := range names {
			err := unix.Linkat(int(dir.Fd()), name, unix.AT_FDCWD, filepath.Join(path, name), 0)
			if ignoreMissing(err) != nil {
				return os.NewSyscallError("link "+name, err)
			}
		}
		return nil
	})
}

// bypassGuard calls f with an alternative name for path that bypasses the guard's mount. That name is on the same
// mount as paths outside the directory, so f can rename and link between them.
func (d Dir) bypassGuard(path string, f func(path string) error) error {
	if !d.inShadow() {
		return f(path)
	}
	name, err := filepath.Rel(string(d), path)
	if err != nil {
		return err
	}
	return process.OnDisposableThread(func() error {
		if err := process.UnshareMounts(); err != nil {
			return err
		}
		if d.inShadow() { // a new thread has the view of its process
			if err := unix.Unmount(string(d), unix.MNT_DETACH); err != nil {
				return os.NewSyscallError("unmount "+string(d), err)
			}
		}
		return f(d.shadow().join(name))
	})
}
