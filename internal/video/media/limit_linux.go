package media

import (
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// runLimited runs a command with resource limits, in its own process group. It dies with this process.
func runLimited(cmd *exec.Cmd) error {
	runtime.LockOSThread() // Pdeathsig fires when the starting thread exits
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err
	}
	for resource, limit := range map[int]uint64{
		unix.RLIMIT_AS: maxMemoryBytes, unix.RLIMIT_CPU: maxCPUSeconds, unix.RLIMIT_FSIZE: 0, unix.RLIMIT_CORE: 0,
	} {
		if err := unix.Prlimit(cmd.Process.Pid, resource, &unix.Rlimit{Cur: limit, Max: limit}, nil); err != nil {
			return errors.Join(fmt.Errorf("set resource limits: %w", err), cmd.Cancel(), cmd.Wait())
		}
	}
	return cmd.Wait()
}
