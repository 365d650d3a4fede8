package container

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	securejoin "github.com/cyphar/filepath-securejoin"
	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/plugins/driver/process"
)

const (
	// createTimeout is long enough for ldconfig on a cold disk, and limits the wait for a hung file server.
	createTimeout   = 5 * time.Minute
	maxMessageBytes = 8 << 10
)

var tempDirs = []string{"/tmp", "/var/tmp"}

// Bind is a bind mount of the file or directory Source at Target.
type Bind struct {
	Source, Target string
	ReadOnly       bool
	// OfHost matters for a Source in /tmp, /var/tmp or /dev/shm. If it is true, Source is looked up in the host's
	// directory, and not in the lane's private one.
	OfHost bool
	// Create makes a directory for a missing Source, as Docker does.
	Create bool
}

// Spec describes one container.
type Spec struct {
	// Binds are mounted in order, with the rights of the lane's user.
	Binds []Bind
	// Keep lists paths that must refer to the same files inside the container as outside.
	Keep []string
	// Hide lists directories of the host that a bind with OfHost must not expose.
	Hide []string
	// Share lists directories that all users of the container may write to.
	Share []string
	// SharesLayer gives the container the writable layer of the first container, instead of a new one.
	SharesLayer bool
	// Dir is created if it is missing. Program must be found from there, or in SearchPath.
	Dir, Program, SearchPath string
}

// setupRequest is the input of Main, which receives it as JSON. Main also inherits detached mounts, starting at the
// descriptor rootFD: the root, then SharedDirs, then HostDirs. SharedDirs are /sys and the first container's
// temporary directories, and are mounted at their original paths. Entries holds the lines to append to /etc/passwd
// and /etc/group.
type setupRequest struct {
	Spec
	SharedDirs, HostDirs []string
	Entries              map[string]string
	Home                 string
	HostUser             bool
}

// Create adds a container. It shares the first container's /tmp and /var/tmp. No command
// may run in any container until all are created.
func (r *Runtime) Create(ctx context.Context, spec Spec) (*Container, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := &Container{runtime: r}
	request := setupRequest{Spec: spec, Entries: r.user.missingEntries, Home: r.user.home, HostUser: r.cfg.HostUser}
	r.containers = append(r.containers, c)
	var mounts []*os.File
	number := len(r.containers) - 1
	if spec.SharesLayer {
		number = 0
		request.Entries = nil // the first container has added them
	}
	c.Layer = filepath.Join(r.cfg.Dir, ranksDir, rootName(number), "upper")
	err := r.inMountsDir(func() (err error) {
		mounts, err = r.mountRoot(number, &request)
		c.Dir = resolveInRoot(rootName(number), spec.Dir)
		c.Home = resolveInRoot(rootName(number), r.user.home)
		return err
	})
	if err == nil {
		c.mounts, err = r.runMain(ctx, request, mounts)
	}
	for _, mount := range mounts {
		mount.Close()
	}
	return c, err
}

// resolveInRoot resolves the symbolic links in a container's path, and returns an absolute path in the container.
func resolveInRoot(root, path string) string {
	resolved, err := securejoin.SecureJoin(root, path)
	if err != nil {
		return filepath.Join("/", path)
	}
	return filepath.Join("/", strings.TrimPrefix(resolved, root))
}

// mountRoot creates the detached mounts for a container, and lists their paths in request.
func (r *Runtime) mountRoot(number int, request *setupRequest) (mounts []*os.File, err error) {
	root := rootName(number)
	if !request.SharesLayer {
		if err := r.image.mount(root, filepath.Join("..", ranksDir, root)); err != nil {
			return nil, err
		}
		err = os.Chown(root, r.user.uids.onHost(0), r.user.gids.onHost(0))
	}
	add := func(path string) {
		mount, cloneErr := clone(path)
		mounts = append(mounts, mount)
		err = cmp.Or(err, cloneErr)
	}
	add(root)
	detachCgroups()
	add("/sys")
	request.SharedDirs = append(request.SharedDirs, "/sys")
	for _, dir := range tempDirs {
		if first, _ := securejoin.SecureJoin(rootName(0), dir); number > 0 && exists(first) {
			add(first)
			request.SharedDirs = append(request.SharedDirs, dir)
		}
	}
	for _, dir := range append([]string{"/dev/shm"}, tempDirs...) {
		if exists(dir) {
			add(dir)
			request.HostDirs = append(request.HostDirs, dir)
		}
	}
	return mounts, err
}

// runMain runs Main in a child process, and returns the mount namespace that it has built.
func (r *Runtime) runMain(ctx context.Context, request setupRequest, mounts []*os.File) (*os.File, error) {
	var sources []string
	for _, b := range request.Binds {
		sources = append(sources, b.Source)
	}
	// Detect a hung mount early. Otherwise ready_timeout would expire long before createTimeout, and blame the gang.
	if err := r.spawner.ProbePaths(sources); err != nil {
		return nil, fmt.Errorf("create the container: %w", err)
	}
	prepared, err := r.spawner.Prepare(r.command(Argument, mounts...))
	if err != nil {
		return nil, err
	}
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	_ = unix.SetNonblock(pair[0], true) // deadlines need nonblocking mode; cannot fail on a valid descriptor
	keeperEnd := os.NewFile(uintptr(pair[0]), "container")
	childEnd := os.NewFile(uintptr(pair[1]), "keeper")
	defer keeperEnd.Close()
	child, err := prepared.StartWith(process.Stdio{In: childEnd, Err: childEnd})
	childEnd.Close()
	if err != nil {
		return nil, err
	}
	defer child.Signal(unix.SIGKILL)
	ctx, cancel := context.WithTimeoutCause(ctx, createTimeout, fmt.Errorf("%w within %v", process.ErrFileSystemHung, createTimeout))
	defer cancel()
	defer context.AfterFunc(ctx, func() { keeperEnd.Close() })()
	_ = json.NewEncoder(keeperEnd).Encode(request) // if the child does not read it, its response has the reason
	response, _ := io.ReadAll(io.LimitReader(keeperEnd, maxMessageBytes))
	line, _, _ := strings.Cut(string(response), "\n")
	switch input := new(InputError); {
	case line == responseReady:
		return os.Open(fmt.Sprintf("/proc/%d/ns/mnt", child.PID))
	case json.Unmarshal(response, input) == nil:
		return nil, input
	default:
		cause := cmp.Or(strings.ToValidUTF8(line, "?"), "its set-up was killed, possibly at the memory limit")
		return nil, fmt.Errorf("create the container: %w", cmp.Or(context.Cause(ctx), errors.New(cause)))
	}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
