package process

import (
	"errors"
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// Do calls f with the user's identity for file access, or with this process's identity if c is nil. It needs root.
// Goroutines that f starts keep this process's identity, and calls must not be nested.
func (c *Credential) Do(f func() error) error {
	if c == nil {
		return f()
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	groups, err := unix.Getgroups()
	if err != nil {
		return err
	}
	if err := unix.Setgroups(c.Groups); err != nil {
		return fmt.Errorf("act as user %d: %w", c.UID, err)
	}
	defer func() {
		if err := errors.Join(unix.Setfsuid(os.Geteuid()), unix.Setfsgid(os.Getegid()), unix.Setgroups(groups)); err != nil {
			panic(fmt.Errorf("stop acting as user %d: %w", c.UID, err)) // other goroutines would inherit the thread
		}
	}()
	if err := errors.Join(unix.Setfsgid(c.GID), unix.Setfsuid(c.UID)); err != nil {
		return err
	}
	return f()
}
