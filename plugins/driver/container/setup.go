package container

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"

	securejoin "github.com/cyphar/filepath-securejoin"
	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/plugins/driver/process"
)

const (
	rootFD = 4 // the preceding descriptor is the user namespace
	// responseReady is Main's response on success. Otherwise Main responds with an InputError as JSON, or with the
	// text of an error of the node.
	responseReady = "ready"
)

// inputErrors are the errors that a path in a job or an image can cause.
var inputErrors = []unix.Errno{
	unix.ENOENT, unix.EACCES, unix.EPERM, unix.EEXIST, unix.ENOTDIR, unix.EISDIR, unix.ELOOP, unix.EROFS, unix.ENAMETOOLONG, unix.EINVAL,
}

// Main builds a container's mount namespace, and holds it open until the keeper closes the connection. It runs as the
// lane's user, with capabilities only in the lane's user namespace.
func Main() int {
	var o setupRequest
	err := json.NewDecoder(os.Stdin).Decode(&o)
	if err == nil {
		err = o.build()
	}
	switch input, isInput := errors.AsType[*InputError](err); {
	case err == nil:
		fmt.Fprint(os.Stderr, responseReady)
	case isInput:
		_ = json.NewEncoder(os.Stderr).Encode(InputError{fmt.Sprintf("%.1000v", err), input.Errno})
	default:
		fmt.Fprint(os.Stderr, err)
	}
	_ = unix.Shutdown(unix.Stderr, unix.SHUT_WR)
	_, _ = io.Copy(io.Discard, os.Stdin)
	return 0
}

func blameInput(err error) error {
	for _, errno := range inputErrors {
		if errors.Is(err, errno) {
			return &InputError{err.Error(), errno}
		}
	}
	return err
}

// mount is a bind whose source is open.
type mount struct {
	Bind
	source *os.File
}

// build sets up the container's file system. It opens everything that it needs from the host before it changes the
// root, so the image's symbolic links cannot lead out of the container.
func (o setupRequest) build() error {
	var passed []mount
	for i, target := range slices.Concat([]string{"/"}, o.SharedDirs, o.HostDirs) {
		unix.CloseOnExec(rootFD + i)
		passed = append(passed, mount{Bind{Source: target, Target: target}, os.NewFile(uintptr(rootFD+i), target)})
	}
	root := passed[0]
	shared := passed[1 : 1+len(o.SharedDirs)]
	hostDirs := passed[1+len(o.SharedDirs):]
	kept := make(map[string]fs.FileInfo)
	for _, path := range o.Keep {
		kept[path], _ = os.Stat(path)
	}
	for _, dir := range o.Share {
		if f, err := os.OpenFile(dir, unix.O_DIRECTORY|unix.O_NOFOLLOW, 0); err == nil {
			_ = f.Chmod(0o777) // a directory that the user does not own is already writable
			_ = f.Close()
		}
	}
	copies := make(map[string][]byte)
	for _, path := range []string{"/etc/hostname", "/etc/hosts", "/etc/resolv.conf"} {
		copies[path], _ = os.ReadFile(path)
	}
	if zone, err := os.ReadFile("/etc/localtime"); err == nil && o.HostUser { // as under Apptainer
		copies["/etc/localtime"] = zone
	}
	driver := findDriver(o.HostUser)
	nccl := findNCCLConfig()
	system, err := openSources([]Bind{{Source: "/dev", Target: "/dev"}, {Source: "/proc", Target: "/proc"}})
	if err != nil {
		return err
	}
	ofGPUs, err := openSources(slices.Concat(driver.binds(), nccl.binds()))
	if err != nil {
		return err
	}
	cgroups, err := openCgroups()
	if err != nil {
		return fmt.Errorf("open the lane's cgroups: %w", err)
	}
	binds, err := o.openBinds(hostDirs)
	if err != nil {
		return err
	}
	if err := changeRoot(root.source); err != nil {
		return fmt.Errorf("change the root: %w", err)
	}
	unix.Umask(0o022)
	for _, step := range []func() error{
		func() error { return o.writeFiles(copies) },
		func() error { return attachAll(slices.Concat(system, shared, ofGPUs)) },
		cgroups.install,
		driver.install,
		nccl.install,
		func() error { return attachAll(binds) },
		func() error { return o.check(kept) },
	} {
		if err := step(); err != nil {
			return blameInput(err)
		}
	}
	return nil
}

func (b Bind) open() (mount, error) {
	if b.Create && !exists(b.Source) {
		if err := os.MkdirAll(b.Source, 0o755); err != nil {
			return mount{}, blameInput(fmt.Errorf("mount %s: the tenant's user cannot reach or create it on this node: %w", b.Source, err))
		}
	}
	source, err := clone(b.Source)
	if errors.Is(err, fs.ErrPermission) {
		err = fmt.Errorf("%w: the ranks' user must be able to enter all directories above it", err)
	}
	if b.Create {
		err = blameInput(err)
	}
	return mount{b, source}, err
}

func openSources(binds []Bind) (mounts []mount, err error) {
	mounts = make([]mount, len(binds))
	for i, b := range binds {
		if !b.OfHost && err == nil {
			mounts[i], err = b.open()
		}
	}
	return mounts, err
}

// openBinds opens the bind sources in the lane's view, then restores the host's temporary directories, and opens the
// remaining sources.
func (o setupRequest) openBinds(hostDirs []mount) ([]mount, error) {
	mounts, err := openSources(o.Binds)
	for _, dir := range hostDirs {
		err = cmp.Or(err, attach(dir.source, dir.Target))
	}
	for _, dir := range o.Hide {
		if exists(dir) {
			err = cmp.Or(err, unix.Mount("tmpfs", dir, "tmpfs", unix.MS_RDONLY, ""))
		}
	}
	for i, b := range o.Binds {
		if b.OfHost && err == nil {
			mounts[i], err = b.open()
		}
	}
	return mounts, err
}

// changeRoot follows the notes of pivot_root(2).
func changeRoot(root *os.File) error {
	if err := cmp.Or(attach(root, "/"), root.Chdir()); err != nil {
		return err
	}
	err := unix.PivotRoot(".", ".")
	if errors.Is(err, unix.EINVAL) { // the host runs from an initramfs, which stays below the new root
		return unix.Chroot(".")
	} else if err != nil {
		return err
	}
	return cmp.Or(unix.Unmount(".", unix.MNT_DETACH), unix.Chdir("/"))
}

// writeFiles adds the files that programs expect on any system.
func (o setupRequest) writeFiles(files map[string][]byte) error {
	err := os.MkdirAll("/etc", 0o755)
	for path, content := range files {
		err = cmp.Or(err, os.RemoveAll(path), os.WriteFile(path, content, 0o644))
	}
	for path, entry := range o.Entries {
		err = cmp.Or(err, appendLines(path, entry))
	}
	for _, dir := range tempDirs {
		if !exists(dir) && os.MkdirAll(dir, 0o755) == nil {
			err = cmp.Or(err, os.Chmod(dir, fs.ModeSticky|0o777))
		}
	}
	// Errors are ignored: most images already have these, and most programs need neither.
	_ = os.Symlink("/proc/mounts", "/etc/mtab")
	_ = os.MkdirAll(o.Home, 0o755)
	return err
}

// appendLines appends lines to a file of the image by replacing it with a copy. The file may be missing, or a symbolic link.
func appendLines(path, lines string) error {
	content := strings.TrimLeft(strings.TrimRight(readInRoot("/", path), "\n")+"\n"+lines+"\n", "\n")
	return cmp.Or(os.RemoveAll(path), os.WriteFile(path, []byte(content), 0o644))
}

func attachAll(mounts []mount) error {
	for _, m := range mounts {
		if err := m.attach(); err != nil {
			return fmt.Errorf("mount %s at %s: %w", m.Source, m.Target, err)
		}
	}
	return nil
}

func (m mount) attach() error {
	target, err := securejoin.SecureJoin("/", m.Target) // also follows a link to a missing file
	if err != nil {
		return err
	}
	if target == "/" {
		return &InputError{Message: "it would hide the image"}
	}
	if err := process.MakeMountPoint(m.source, target); err != nil {
		return err
	}
	err = attach(m.source, target)
	if errors.Is(err, unix.EINVAL) {
		return &InputError{Message: "one is a directory, and the other is not"}
	} else if err == nil && m.ReadOnly {
		return process.MakeReadOnly(target)
	}
	return err
}

// check detects the errors that no retry would fix.
func (o setupRequest) check(kept map[string]fs.FileInfo) error {
	for path, outside := range kept {
		if inside, _ := os.Stat(path); outside != nil && !os.SameFile(outside, inside) {
			return &InputError{Message: fmt.Sprintf("a mount would hide %s; choose another destination", path)}
		}
	}
	if err := os.MkdirAll(o.Dir, 0o755); err != nil {
		return fmt.Errorf("create the working directory: %w", err)
	}
	if err := cmp.Or(os.Chdir(o.Dir), os.Setenv("PATH", cmp.Or(o.SearchPath, process.DefaultPath))); err != nil {
		return err
	}
	switch _, err := exec.LookPath(o.Program); {
	case errors.Is(err, exec.ErrNotFound):
		return &InputError{fmt.Sprintf("command %q is not in the container's PATH (%s): name the program by its path, and put its arguments in args", o.Program, o.SearchPath), unix.ENOENT}
	case err != nil && !errors.Is(err, exec.ErrDot):
		return fmt.Errorf("command %q in the container: %w", o.Program, errors.Unwrap(err))
	}
	return nil
}
