package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

const (
	freezeTimeout = 2 * time.Second
	freezePoll    = 5 * time.Millisecond
)

var (
	// ErrFreezing means that a process is still inside a system call, such as a write to a hung NFS server.
	// That call may yet complete, but the process freezes before it runs its own code again.
	ErrFreezing = errors.New("some processes are not frozen yet")
	// ErrFrozen is returned by Fork if the group is frozen.
	ErrFrozen = errors.New("the lane is frozen")
)

// forkMu keeps Freeze from running during a fork. Go's runtime waits for the child's exec, so a child that froze
// before the exec would stall this whole process.
var forkMu sync.Mutex

// freezer returns the control file of the group's freezer, and the values that freeze and thaw it.
func (g Group) freezer() (dir, file, frozen, thawed string) {
	if g.V2 != "" {
		return g.V2, "cgroup.freeze", "1", "0"
	}
	return g.Freezer, "freezer.state", "FROZEN", "THAWED"
}

// Freeze suspends the group's processes until Thaw or Kill. It returns when they are frozen, or with ErrFreezing
// after two seconds. After any other error, they are still running. It affects neither the calling process, nor
// processes that a daemon such as Docker's has started for the lane.
func (g Group) Freeze() error {
	forkMu.Lock()
	defer forkMu.Unlock()
	dir, file, frozen, _ := g.freezer()
	for deadline := time.Now().Add(freezeTimeout); time.Now().Before(deadline); time.Sleep(freezePoll) {
		if err := write(dir, file, frozen); err != nil { // repeated, because cgroup v1 can miss a new process
			return fmt.Errorf("freeze cgroup: %w", err)
		}
		if read(dir, file) == "FROZEN" || strings.Contains(read(dir, "cgroup.events"), "frozen 1") {
			return nil
		}
	}
	return ErrFreezing
}

// Thaw resumes the group's processes. It does nothing to a group that is not frozen.
func (g Group) Thaw() error {
	dir, file, _, thawed := g.freezer()
	if err := write(dir, file, thawed); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("thaw cgroup: %w", err)
	}
	return nil
}

// Frozen reports whether Freeze is in effect.
func (g Group) Frozen() bool {
	dir, file, _, thawed := g.freezer()
	state := read(dir, file)
	return state != "" && state != thawed
}

// Fork calls fork, which must start a process from the thread that called JoinThread. It returns ErrFrozen if the
// group is frozen. The thread joins the v1 freezer only for the duration of the call, so that it is never frozen
// itself.
func (g Group) Fork(fork func() error) error {
	forkMu.Lock()
	defer forkMu.Unlock()
	if g.Frozen() {
		return ErrFrozen
	}
	if g.Freezer == "" {
		return fork()
	}
	if err := write(g.Freezer, "tasks", "0"); err != nil {
		return fmt.Errorf("join cgroup: %w", err)
	}
	return errors.Join(fork(), write(filepath.Join(g.Freezer, "../.."), "tasks", "0"))
}

// write writes a control file. An empty dir means that the group does not exist.
func write(dir, file, value string) error {
	if dir == "" {
		return fmt.Errorf("%s: %w", file, fs.ErrNotExist)
	}
	f, err := os.OpenFile(filepath.Join(dir, file), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(value)
	return errors.Join(err, f.Close())
}

// read returns a control file's value, or "" if there is none.
func read(dir, file string) string {
	if dir == "" {
		return ""
	}
	content, _ := os.ReadFile(filepath.Join(dir, file))
	return strings.TrimSpace(string(content))
}
