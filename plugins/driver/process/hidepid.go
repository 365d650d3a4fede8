package process

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

const procDir = "/proc"

// errSharedProc means that all mounts of /proc have the same options, as before Linux 5.8.
var errSharedProc = errors.New("the kernel has only one instance of /proc")

// CanHideProcesses reports whether the children of Isolate see only their user's processes. It needs root.
func CanHideProcesses() bool {
	err := OnDisposableThread(func() error {
		if err := UnshareMounts(); err != nil {
			return err
		}
		return mountOwnProc()
	})
	return err == nil || hostHidesProcesses()
}

// mountOwnProc hides other users' processes in this thread's mount namespace.
func mountOwnProc() error {
	shared, err := os.Stat(procDir)
	if err != nil {
		return err
	}
	// Older kernels reject or ignore this spelling. They would apply hidepid=2 to the host's /proc too.
	err = unix.Mount("proc", procDir, "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "hidepid=invisible")
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EBUSY) {
		return errSharedProc
	}
	if err != nil {
		return fmt.Errorf("mount /proc with hidepid=invisible: %w", err)
	}
	mounted, err := os.Stat(procDir)
	if err == nil && os.SameFile(shared, mounted) {
		return errSharedProc
	}
	return err
}

func hostHidesProcesses() bool {
	mounts, _ := mountinfo.GetMounts(mountinfo.SingleEntryFilter(procDir))
	if len(mounts) == 0 {
		return false
	}
	options := strings.Split(mounts[0].VFSOptions, ",")
	return slices.ContainsFunc(options, func(option string) bool { return strings.HasPrefix(option, "hidepid=") })
}
