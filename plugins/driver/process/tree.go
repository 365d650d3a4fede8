package process

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

const threadNamespace = "/proc/thread-self/ns/mnt"

// ErrTree marks a Tree that cannot be built as it was requested.
var ErrTree = errors.New("invalid mount destination")

// Tree adds mounts for one command, at paths that an untrusted user may have chosen. It needs root.
//
// All paths are resolved with the rights of the command's user, and the command cannot gain privileges. The mounts
// exist only in the command's own namespace, so no cleanup by this process or by Nomad can descend into them.
type Tree struct {
	// Binds are applied in order. A source includes what earlier binds have mounted below it.
	Binds []TreeBind
	// Own lists the only directories in which mount points may be created on disk.
	Own []string
	// Keep lists paths that the binds must not hide.
	Keep []string
}

// TreeBind is a bind mount of Source at the absolute path Target.
type TreeBind struct {
	Source, Target string
	ReadOnly       bool
	// Optional skips the bind if it fails.
	Optional bool
}

// buildTree returns a copy of the children's mount namespace with c.Tree applied, and finds c.Path in it.
func (s *Spawner) buildTree(c *Command) (namespace *os.File, err error) {
	if c.Credential.Privileged() || c.Credential == nil {
		return nil, fmt.Errorf("%w: the command needs an unprivileged user of its own", ErrTree)
	}
	thread := make(chan int)
	s.forks <- func() { thread <- unix.Gettid() }
	base, err := os.Open(fmt.Sprintf("/proc/self/task/%d/ns/mnt", <-thread))
	if err != nil {
		return nil, err
	}
	defer base.Close()
	err = InMountNamespace(base, func() (err error) {
		if err := UnshareMounts(); err != nil {
			return err
		}
		namespace, err = os.Open(threadNamespace)
		if err != nil {
			return err
		}
		if err := mountAs(c.Credential); err != nil {
			return err
		}
		if err := c.Tree.mount(namespace); err != nil {
			return err
		}
		var searchPath string
		for _, variable := range c.Env {
			if value, found := strings.CutPrefix(variable, "PATH="); found {
				searchPath = value
			}
		}
		c.Path, err = LookPath(c.Path, searchPath, c.Dir)
		if err == nil {
			c.Argv = slices.Concat([]string{c.Path}, c.Argv[1:])
			c.probe()
		}
		return err
	})
	if err != nil {
		namespace.Close()
	}
	return namespace, err
}

// mountAs reduces this thread's privileges to a user's file access, plus the right to mount and to enter namespaces.
// setfsuid alone would keep CAP_SYS_PTRACE, with which a path can follow any process's links in /proc.
func mountAs(user *Credential) error {
	const kept = 1<<unix.CAP_SYS_ADMIN | 1<<unix.CAP_SYS_CHROOT
	sets := [2]unix.CapUserData{{Effective: kept, Permitted: kept}}
	return errors.Join(unix.Setgroups(user.Groups), unix.Setfsgid(user.GID), unix.Setfsuid(user.UID),
		unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0]))
}

// enter moves this thread to the topmost root mount of a namespace.
func enter(namespace *os.File) error {
	if err := unix.Unshare(unix.CLONE_FS); err != nil {
		return err
	}
	return unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNS)
}

// enterTree moves the forking thread into a tree, where it must not open any path before it calls leave.
func enterTree(namespace *os.File) (leave func(), err error) {
	if namespace == nil {
		return func() {}, nil
	}
	base, err := os.Open(threadNamespace)
	if err == nil { // a setuid program would trust the tree's /etc
		err = unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
	}
	if err == nil {
		err = enter(namespace)
	}
	if err != nil {
		base.Close()
		return nil, err
	}
	return func() {
		defer base.Close()
		if err := enter(base); err != nil { // continuing would resolve root's paths in the user's tree
			panic(fmt.Errorf("return to the lane's mount namespace: %w", err))
		}
	}, nil
}

func (t *Tree) mount(namespace *os.File) error {
	keepInfos := make([]os.FileInfo, len(t.Keep))
	for i, path := range t.Keep {
		keepInfos[i], _ = os.Stat(path) // a path that the user cannot reach needs no protection
	}
	sources := make([]*os.File, len(t.Binds)) // opened first, because one bind may hide the source of another
	for i, b := range t.Binds {
		source, err := os.OpenFile(b.Source, unix.O_PATH, 0)
		if err != nil && !b.Optional {
			return err
		}
		defer source.Close()
		sources[i] = source
	}
	points := &mountPoints{namespace: namespace, modifiable: regions{}, binds: regions{}}
	defer points.close()
	for _, dir := range t.Own {
		points.modifiable.add(dir)
	}
	for i, b := range t.Binds {
		err := points.bind(sources[i], b)
		switch errno, _ := errors.AsType[unix.Errno](err); {
		case err == nil || b.Optional:
		case slices.Contains([]unix.Errno{unix.EIO, unix.ESTALE, unix.ENOSYS, unix.ENOMEM}, errno): // the node is at fault, not the request
			return fmt.Errorf("mount %s: %w", b.Target, err)
		default:
			return fmt.Errorf("%w %s: %w", ErrTree, b.Target, err)
		}
	}
	for i, path := range t.Keep {
		if current, _ := os.Stat(path); keepInfos[i] != nil && !os.SameFile(keepInfos[i], current) {
			return fmt.Errorf("%w: it would hide %s; choose another", ErrTree, path)
		}
	}
	return points.seal()
}
