package process

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// Isolation describes the file system view of untrusted children.
type Isolation struct {
	// Hide lists directories that appear empty.
	Hide []string
	// Replace mounts files or directories over others.
	Replace []Bind
	// Scratch lists directories that get an empty tmpfs with the permissions of /tmp.
	Scratch []string
	// ReadOnly lists directories that cannot be changed. Their sockets, and the mounts below them, work as before.
	ReadOnly []string
	// Keep lists paths that stay visible in any case, parents first.
	Keep []string
	// AllowSetuid omits no_new_privs, for children that enter a user namespace. The host's setuid programs have no effect there.
	AllowSetuid bool
}

// Bind is a bind mount of Source at Target.
type Bind struct{ Source, Target string }

// messageQueueDir shows the POSIX message queues of the IPC namespace that mounted it.
const messageQueueDir = "/dev/mqueue"

// Isolate applies a view to all later children, skipping paths that do not exist. The children also get
// their own IPC namespace and /dev/mqueue, see only their user's processes, have the umask 027, and cannot
// gain privileges. They stay in the host's PID namespace, so signals and NVML's process lists work as usual.
// It needs root. Processes are hidden only if CanHideProcesses. After an error, no child may be started.
func (s *Spawner) Isolate(view Isolation) error {
	return s.inOwnNamespace(func() error {
		if err := view.mount(); err != nil {
			return err
		}
		if err := mountOwnProc(); err != nil && !errors.Is(err, errSharedProc) {
			return err
		}
		if err := unix.Unshare(unix.CLONE_NEWIPC); err != nil {
			return fmt.Errorf("create an IPC namespace: %w", err)
		}
		err := unix.Mount("mqueue", messageQueueDir, "mqueue", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "")
		if err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ENODEV) { // the host has no POSIX message queues
			return fmt.Errorf("mount %s: %w", messageQueueDir, err)
		}
		unix.Umask(0o027)
		if view.AllowSetuid {
			return nil
		}
		if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
			return fmt.Errorf("set no_new_privs: %w", err)
		}
		return nil
	})
}

// Cover applies only the mounts of a view to all later children. It needs CAP_SYS_ADMIN.
func (s *Spawner) Cover(view Isolation) error { return s.inOwnNamespace(view.mount) }

func (v Isolation) mount() error {
	defer unix.Umask(unix.Umask(0o022)) // affects only this thread, which has its own mount namespace
	// All sources are opened first, because the mounts hide them.
	sources := make(map[string]*os.File)
	paths := slices.Clone(v.Keep)
	for _, b := range v.Replace {
		paths = append(paths, b.Source)
	}
	for _, path := range paths {
		source, err := os.OpenFile(path, unix.O_PATH, 0)
		if errors.Is(err, fs.ErrNotExist) && slices.Contains(v.Keep, path) {
			continue
		} else if err != nil {
			return err
		}
		defer source.Close()
		sources[path] = source
	}
	var kept []Bind
	for _, path := range v.Keep {
		if resolved, err := filepath.EvalSymlinks(path); err == nil && sources[path] != nil {
			kept = append(kept, Bind{path, resolved}, Bind{path, path})
		}
	}
	if err := v.cover(sources); err != nil {
		return err
	}
	for _, b := range kept {
		if err := reveal(sources[b.Source], b.Target); err != nil {
			return fmt.Errorf("keep %s visible: %w", b.Target, err)
		}
	}
	return nil
}

// cover applies everything in the view except Keep.
func (v Isolation) cover(sources map[string]*os.File) error {
	mount := func(source, target, kind string, flags uintptr, options string) error {
		if slices.Contains(v.Keep, target) {
			return nil
		}
		if err := unix.Mount(source, target, kind, flags, options); err != nil && !errors.Is(err, unix.ENOENT) {
			return fmt.Errorf("mount over %s: %w", target, err)
		}
		return nil
	}
	const flags = unix.MS_NOSUID | unix.MS_NODEV
	var errs []error
	for _, dir := range v.ReadOnly {
		if err := bindTopReadOnly(dir); err != nil && !errors.Is(err, unix.ENOENT) {
			errs = append(errs, fmt.Errorf("mount %s read-only: %w", dir, err))
		}
	}
	for _, dir := range v.Hide {
		errs = append(errs, mount("tmpfs", dir, "tmpfs", flags, "mode=755"))
	}
	for _, b := range v.Replace {
		errs = append(errs, mount(descriptorPath(sources[b.Source]), b.Target, "", unix.MS_BIND, ""))
	}
	for _, dir := range v.Scratch {
		errs = append(errs, mount("tmpfs", dir, "tmpfs", flags, "mode=1777"))
	}
	return errors.Join(errs...)
}

// reveal mounts source at target, unless it is still visible there.
func reveal(source *os.File, target string) error {
	want, err := source.Stat()
	if err != nil {
		return err
	}
	if have, err := os.Stat(target); err == nil && os.SameFile(want, have) {
		return nil
	}
	if err := MakeMountPoint(source, target); err != nil {
		return err
	}
	return unix.Mount(descriptorPath(source), target, "", unix.MS_BIND|unix.MS_REC, "")
}
