package allocdir

import (
	"fmt"

	"github.com/gangd/gangd/plugins/driver/process"
)

// Guard keeps Nomad from following the symbolic links of a task's ranks, until Purge. It needs root.
//
// Nomad writes and changes a task's files as root, by their paths, whenever its client restarts, renews a token
// or renders a template. Untrusted ranks could redirect that to any file of the host. From Linux 5.14 on, the guard
// is a mount with nosymfollow. On older kernels, the ranks get a shadow directory instead of Nomad's.
func (d Dir) Guard(task string) error {
	if d.hasShadow() {
		return nil
	}
	if !CanShare() {
		return d.makeShadow(task)
	}
	if _, err := d.WriteFile(guardedName, nil); err != nil {
		return err
	}
	return d.RecoverGuard()
}

// Guarded reports whether a lane's view of the directory differs from this thread's.
func (d Dir) Guarded() bool { return d.hasNoSymfollow() || d.hasShadow() }

// Enter gives this thread the lane's view of the directory. The thread must have a private mount namespace. If task
// is empty, a shadow directory gets no secrets.
func (d Dir) Enter(task string) error {
	if d.hasShadow() {
		return d.mountShadow(task)
	}
	return d.unmountNoSymfollow()
}

// CanShare reports whether guarded lanes use Nomad's own directory, rather than a shadow directory (see shadow.go).
func CanShare() bool { return checkNoSymfollow() == nil }

// CheckGuard returns an error if this node cannot guard directories.
func CheckGuard() error {
	err := process.OnDisposableThread(process.UnshareMounts)
	if err != nil {
		return fmt.Errorf("run_as and allow_overrides need CAP_SYS_ADMIN, to create a mount namespace: %w", err)
	}
	return nil
}
