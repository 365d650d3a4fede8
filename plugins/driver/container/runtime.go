package container

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/process"
)

// Directories in Config.Dir.
const (
	mountsDir = "mounts" // a tmpfs in the runtime's namespace, with the layers and each container's root
	ownersDir = "owners" // the layer of changeOwners
	ranksDir  = "ranks"  // the writable layers
)

// Config describes a lane's image and user.
type Config struct {
	// Layers are directories in the format of overlayfs, lowest first. If SIF is set, it is used instead.
	Layers []string
	SIF    *SIF
	// Dir is created for the writable layers. It must be reachable only by root.
	Dir string
	// Host is the lane's user, or nil for root.
	Host *process.Credential
	// SubordinateIDs is the first of the host's IDs for the image's other users and groups.
	SubordinateIDs int
	// User has the format of a Dockerfile's USER instruction.
	User string
	// HostUser overrides User: the ranks keep the IDs of Host, and cannot change them. They own root's files in the
	// image, and can access all other files. Name and Home are used for their entry in /etc/passwd.
	HostUser   bool
	Name, Home string
	Log        hclog.Logger
}

// InputError is an error caused by the image, the command or a bind mount, rather than by the node.
type InputError struct {
	Message string
	Errno   unix.Errno // the underlying cause, or 0
}

func (e *InputError) Error() string { return e.Message }
func (e *InputError) Unwrap() error { return e.Errno }

// Runtime creates the containers of one lane. Its mounts last until Close is called or this process exits.
type Runtime struct {
	cfg     Config
	spawner *process.Spawner
	user    identity
	users   *os.File // the user namespace
	mounts  *os.File // the mount namespace with mountsDir, in which no host path is hidden
	image   stack

	mu         sync.Mutex
	containers []*Container
}

// Open mounts an image. It needs root.
func Open(ctx context.Context, spawner *process.Spawner, c Config) (*Runtime, error) {
	r := &Runtime{cfg: c, spawner: spawner}
	dir := filepath.Join(c.Dir, mountsDir)
	err := os.MkdirAll(dir, 0o700)
	if err == nil {
		r.mounts, err = process.NewMountNamespace(func() error { return unix.Mount("tmpfs", dir, "tmpfs", 0, "mode=700") })
	}
	if err == nil {
		err = r.inMountsDir(r.readImage)
	}
	if err != nil {
		return nil, err
	}
	owner := c.SubordinateIDs + gang.SubordinateIDs - 1
	r.users, err = newUserNamespace(owner, r.user.uids.forProcesses(), r.user.gids.forProcesses())
	if err != nil {
		return nil, err
	}
	owners, err := newUserNamespace(owner, r.user.uids.forFiles(), r.user.gids.forFiles())
	if err != nil {
		return nil, err
	}
	defer owners.Close()
	return r, r.inMountsDir(func() error {
		image, err := r.image.mapOwners(owners)
		if err != nil {
			c.Log.Info("changing the owners of the image's files, because ID-mapped mounts are not available", "error", err)
			image, err = r.image.changeOwners(ctx, r.user, "../"+ownersDir)
		}
		r.image = image
		return err
	})
}

func (r *Runtime) readImage() (err error) {
	layers := r.cfg.Layers
	if r.cfg.SIF != nil {
		layers = []string{"sif"}
		if err := r.cfg.SIF.mount(layers[0]); err != nil {
			return err
		}
	}
	if len(layers) == 0 {
		return &InputError{Message: "the image has no layers"}
	}
	r.image, err = newStack(layers)
	if err != nil {
		return err
	}
	if err := r.image.mount("image", ""); err != nil {
		return err
	}
	r.user, err = findUser("image", r.cfg)
	return err
}

func (r *Runtime) inMountsDir(f func() error) error {
	return process.InMountNamespace(r.mounts, func() error {
		unix.Umask(0o022) // affects only this thread, like the working directory
		if err := unix.Chdir(filepath.Join(r.cfg.Dir, mountsDir)); err != nil {
			return err
		}
		return f()
	})
}

// Home returns the home directory of the containers' user.
func (r *Runtime) Home() string { return r.user.home }

// ReadFile returns the content of a regular file in the image, or "" if there is no such file.
func (r *Runtime) ReadFile(path string) (content string) {
	_ = r.inMountsDir(func() error { // if that fails, so does Create
		content = readInRoot("image", path)
		return nil
	})
	return content
}

func rootName(container int) string { return fmt.Sprint("root-", container) }

// Close unmounts the image. It must be called after Clear.
func (r *Runtime) Close() {
	r.mounts.Close()
	r.users.Close()
}

// Clear deletes all containers, whose processes must have ended.
func (r *Runtime) Clear() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	err := r.inMountsDir(func() (err error) {
		for i, c := range r.containers {
			c.mounts.Close()
			_ = unix.Unmount(rootName(i), unix.MNT_DETACH) // Create may have failed before the mount
			err = cmp.Or(err, ignoreMissing(os.Remove(rootName(i))))
		}
		return err
	})
	r.containers = nil
	return cmp.Or(err, allocdir.RemoveAll(r.cfg.Dir, ranksDir))
}
