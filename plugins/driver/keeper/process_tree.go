package keeper

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/gangd/gangd/plugins/driver/process"
)

// mountHelpers are the processes through which an unprivileged Apptainer reads an image.
var mountHelpers = []string{"squashfuse", "squashfuse_ll", "fuse-overlayfs", "fuse2fs"}

// processTree tells a rank's program from the container runtime around it.
type processTree struct{ container bool }

// contained returns the processes in a rank's container, parents first; none without a container.
func (t processTree) contained(rankPID int) []process.Stat {
	if !t.container {
		return nil
	}
	below, _ := process.Descendants(rankPID) // on failure, callers fall back to Apptainer's own process
	return slices.DeleteFunc(below, func(p process.Stat) bool {
		name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", p.PID))
		return p.State == 'Z' || slices.Contains(mountHelpers, strings.TrimSpace(string(name)))
	})
}

// programPID returns the process that runs the template's command.
func (t processTree) programPID(rankPID int) int {
	if inside := t.contained(rankPID); len(inside) > 0 {
		return inside[0].PID
	}
	return rankPID
}

// signal signals a rank's process group, except for Apptainer's processes: one would deliver
// the signal a second time, and the others would unmount the image under the program.
func (t processTree) signal(child *process.Child, s syscall.Signal) error {
	if s == syscall.SIGKILL || child.Signal(0) != nil {
		return child.Signal(s)
	}
	inside := t.contained(child.PID)
	if len(inside) == 0 {
		return child.Signal(s)
	}
	var errs []error
	programGroup, _ := syscall.Getpgid(inside[0].PID)
	for _, p := range inside {
		if group, err := syscall.Getpgid(p.PID); err == nil && group == programGroup {
			errs = append(errs, process.Ref{PID: p.PID, Started: p.Started}.Signal(s))
		}
	}
	return errors.Join(errs...)
}
