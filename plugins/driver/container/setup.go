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
	var request setupRequest
	err := json.NewDecoder(os.Stdin).Decode(&request)
	if err == nil {
		err = request.build()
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

func asInputError(err error) error {
	for _, errno := range inputErrors {
		if errors.Is(err, errno) {
			return &InputError{err.Error(), errno}
		}
	}
	return err
}

// mount is a Bind whose source has been opened.
type mount struct {
	Bind
	source *os.File
}

// build sets up the container's file system. It opens everything that it needs from the host before it changes the
// root, so the image's symbolic links cannot lead out of the container.
func (request setupRequest) build() error {
	var inherited []mount
	for i, target := range slices.Concat([]string{"/"}, request.SharedDirs, request.HostDirs) {
		unix.CloseOnExec(rootFD + i)
		inherited = append(inherited, mount{Bind{Source: target, Target: target}, os.NewFile(uintptr(rootFD+i), target)})
	}
	root := inherited[0]
	shared := inherited[1 : 1+len(request.SharedDirs)]
	hostDirs := inherited[1+len(request.SharedDirs):]
	mustStayVisible := make(map[string]fs.FileInfo)
	for _, path := range request.Keep {
		mustStayVisible[path], _ = os.Stat(path)
	}
	for _, dir := range request.Share {
		if f, err := os.OpenFile(dir, unix.O_DIRECTORY|unix.O_NOFOLLOW, 0); err == nil {
			_ = f.Chmod(0o777) // a directory that the user does not own is already writable
			_ = f.Close()
		}
	}
	copies := make(map[string][]byte)
	for _, path := range []string{"/etc/hostname", "/etc/hosts", "/etc/resolv.conf"} {
		copies[path], _ = os.ReadFile(path)
	}
	if zone, err := os.ReadFile("/etc/localtime"); err == nil && request.HostUser { // as under Apptainer
		copies["/etc/localtime"] = zone
	}
	driver, err := findDriver(request.HostUser)
	if err != nil {
		return err
	}
	nccl := findNCCLConfig()
	system, err := openSources([]Bind{{Source: "/dev", Target: "/dev"}, {Source: "/proc", Target: "/proc"}})
	if err != nil {
		return err
	}
	gpuMounts, err := openSources(slices.Concat(driver.binds, nccl.binds()))
	if err != nil {
		return err
	}
	cgroups, err := openCgroups()
	if err != nil {
		return fmt.Errorf("open the lane's cgroups: %w", err)
	}
	binds, err := request.openBinds(hostDirs)
	if err != nil {
		return err
	}
	if err := changeRoot(root.source); err != nil {
		return fmt.Errorf("change the root: %w", err)
	}
	unix.Umask(0o022)
	for _, step := range []func() error{
		func() error { return request.writeFiles(copies) },
		func() error { return attachAll(slices.Concat(system, shared, gpuMounts)) },
		cgroups.install,
		driver.install,
		nccl.install,
		func() error { return attachAll(binds) },
		func() error { return request.validate(mustStayVisible) },
	} {
		if err := step(); err != nil {
			return asInputError(err)
		}
	}
	return nil
}

func (b Bind) open() (mount, error) {
	if b.Create && !exists(b.Source) {
		if err := os.MkdirAll(b.Source, 0o755); err != nil {
			return mount{}, asInputError(fmt.Errorf("mount %s: the tenant's user cannot reach or create it on this node: %w", b.Source, err))
		}
	}
	source, err := clone(b.Source)
	if errors.Is(err, fs.ErrPermission) {
		err = fmt.Errorf("%w: the ranks' user must be able to enter all directories above it", err)
	}
	if b.Create {
		err = asInputError(err)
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
func (request setupRequest) openBinds(hostDirs []mount) ([]mount, error) {
	mounts, err := openSources(request.Binds)
	for _, dir := range hostDirs {
		err = cmp.Or(err, attach(dir.source, dir.Target))
	}
	for _, dir := range request.Hide {
		if exists(dir) {
			err = cmp.Or(err, unix.Mount("tmpfs", dir, "tmpfs", unix.MS_RDONLY, ""))
		}
	}
	for i, b := range request.Binds {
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
func (request setupRequest) writeFiles(files map[string][]byte) error {
	err := os.MkdirAll("/etc", 0o755)
	for path, content := range files {
		err = cmp.Or(err, os.RemoveAll(path), os.WriteFile(path, content, 0o644))
	}
	for path, entry := range request.Entries {
		err = cmp.Or(err, appendLines(path, entry))
	}
	for _, dir := range tempDirs {
		if !exists(dir) && os.MkdirAll(dir, 0o755) == nil {
			err = cmp.Or(err, os.Chmod(dir, fs.ModeSticky|0o777))
		}
	}
	// Errors are ignored: most images already have these, and most programs need neither.
	_ = os.Symlink("/proc/mounts", "/etc/mtab")
	_ = os.MkdirAll(request.Home, 0o755)
	return err
}

// appendLines appends lines to a file of the image by replacing it with a copy. The file may be missing, or a symbolic link.
func appendLines(path, lines string) error {
	content := strings.TrimLeft(strings.TrimRight(readInRoot("/", path), "\n")+"\n"+lines+"\n", "\n")
	return replaceFile(path, content)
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
	target, err := resolve(m.Target)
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

// validate checks the finished container for the errors that no retry would fix.
func (request setupRequest) validate(mustStayVisible map[string]fs.FileInfo) error {
	for path, outside := range mustStayVisible {
		if inside, _ := os.Stat(path); outside != nil && !os.SameFile(outside, inside) {
			return &InputError{Message: fmt.Sprintf("a mount would hide %s; choose another destination", path)}
		}
	}
	if err := os.MkdirAll(request.Dir, 0o755); err != nil {
		return fmt.Errorf("create the working directory: %w", err)
	}
	if err := cmp.Or(os.Chdir(request.Dir), os.Setenv("PATH", cmp.Or(request.SearchPath, process.DefaultPath))); err != nil {
		return err
	}
	switch _, err := exec.LookPath(request.Program); {
	case errors.Is(err, exec.ErrNotFound):
		return &InputError{fmt.Sprintf("command %q is not in the container's PATH (%s): name the program by its path, and give its arguments separately", request.Program, request.SearchPath), unix.ENOENT}
	case err != nil && !errors.Is(err, exec.ErrDot):
		return fmt.Errorf("command %q in the container: %w", request.Program, errors.Unwrap(err))
	}
	return nil
}
