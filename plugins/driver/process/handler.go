package process

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// confidence is the strength of the evidence that a program handles a signal on purpose.
type confidence int

const (
	unhandled confidence = iota
	doubtful
	deliberate
)

// handler describes how a process handles a signal. The zero value means that it does not.
type handler struct {
	confidence confidence
	doubt      string // why the confidence is only doubtful, if it is
}

// utilities catch signals to forward them, to exit or to print statistics, but never to save.
var utilities = []string{"dd", "dumb-init", "make", "rsync", "sudo", "timeout", "uv", "xargs"}

// handlerOf classifies a process's handler for a signal. Bash's trap table is exact. For other
// programs, a caught signal is evidence only if they catch signals selectively.
func handlerOf(pid int, signal syscall.Signal) handler {
	caught := caughtSignals(pid)
	name := executableName(pid)
	switch {
	case !caught.has(signal) || slices.Contains(utilities, name) || isDataLoader(pid):
		return handler{}
	case name == "node": // by default SIGUSR1 opens its debugger port, and SIGTERM ends it
		return handler{doubtful, "Node.js catches it even if the program has no handler"}
	}
	switch trapped, err := hasBashTrap(pid, signal); {
	case err == nil && !trapped:
		return handler{}
	case !caughtSignals(pid).has(signal): // a shell's new child has dropped its inherited handlers meanwhile
		return handler{}
	case err != nil && caught.isIndiscriminate():
		return handler{doubtful, fmt.Sprintf("%q catches signals indiscriminately (%v)", name, err)}
	}
	return handler{confidence: deliberate}
}

// shellNames are the shells that may run between a rank and its program.
var shellNames = []string{"bash", "dash", "sh", "zsh", "busybox"}

// isGoOrNodeProgram reports whether p is written in Go or JavaScript and is the rank's own program, as opposed to a
// wrapper or a helper such as wandb's. The handlers of such a program cannot be detected. Signalling it is safe
// anyway: SIGUSR1 does not kill it, and SIGTERM is sent only at a stop.
func isGoOrNodeProgram(p Stat, tree []Stat) bool {
	caught := caughtSignals(p.PID)
	return (executableName(p.PID) == "node" || caught.has(syscall.SIGURG) && caught.has(syscall.SIGPROF)) &&
		!slices.ContainsFunc(tree, func(other Stat) bool {
			name := executableName(other.PID)
			return other.PID != p.PID && !slices.Contains(shellNames, name) && !slices.Contains(utilities, name) && name != "tee"
		})
}

// isDataLoader recognizes PyTorch's DataLoader processes, which catch SIGTERM only to exit.
func isDataLoader(pid int) bool { return procFile(pid, "comm") == "pt_data_worker\n" }

func isMPILauncher(pid int) bool {
	return slices.Contains([]string{"prte", "prterun", "orterun", "mpiexec.hydra"}, executableName(pid))
}

// mpiHandler classifies an MPI launcher by the handlers of its local ranks. Open MPI forwards SIGUSR1 and SIGUSR2 to
// each rank's whole process group, and aborts the job on the other checkpoint signals.
func mpiHandler(launcher int, tree []Stat, signal syscall.Signal) handler {
	if !caughtSignals(launcher).has(signal) {
		return handler{}
	}
	safe := signal == syscall.SIGUSR1 || signal == syscall.SIGUSR2
	ranks := make(map[int]bool)
	for _, p := range tree {
		if p.Parent == launcher && strings.Contains(procFile(p.PID, "environ"), "OMPI_COMM_WORLD_RANK=") {
			ranks[p.PID] = true
		}
		if group, _ := syscall.Getpgid(p.PID); ranks[p.PID] {
			safe = safe && handlerOf(p.PID, signal).confidence == deliberate
		} else if ranks[group] { // another process in a rank's group only has to survive the signal
			safe = safe && (handlerOf(p.PID, signal).confidence == deliberate || isDataLoader(p.PID) && caughtSignals(p.PID).has(signal))
		}
	}
	if !safe || len(ranks) == 0 {
		return handler{doubtful, "mpirun might abort the job, or forward it to a process without a handler"}
	}
	return handler{confidence: deliberate}
}

type signalSet uint64

func (s signalSet) has(signal syscall.Signal) bool { return s&(1<<(signal-1)) != 0 }

// isIndiscriminate reports whether the set has signals that a training program has no use for. SIGVTALRM shows that a
// process catches every fatal signal, as Go's runtime does, and as bash or ksh do with an EXIT trap. SIGQUIT together
// with SIGALRM shows a wrapper that forwards signals.
func (s signalSet) isIndiscriminate() bool {
	return s.has(syscall.SIGVTALRM) || s.has(syscall.SIGQUIT) && s.has(syscall.SIGALRM)
}

// caughtSignals returns the signals that a process catches, or the empty set if the process is gone.
func caughtSignals(pid int) signalSet {
	_, rest, _ := strings.Cut(procFile(pid, "status"), "\nSigCgt:")
	mask, _, _ := strings.Cut(rest, "\n")
	caught, _ := strconv.ParseUint(strings.TrimSpace(mask), 16, 64)
	return signalSet(caught)
}

// executableName returns the name of a process's executable. Unlike comm, it is not affected by a script's name or a
// process title.
func executableName(pid int) string {
	path, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
	return strings.TrimSuffix(filepath.Base(path), " (deleted)")
}

// maxProcFile exceeds the largest environment that execve accepts.
const maxProcFile = 8 << 20

// procFile returns a file in /proc/PID, or "" if it is unreadable.
func procFile(pid int, name string) string {
	f, err := os.Open(fmt.Sprintf("/proc/%d/%s", pid, name))
	if err != nil {
		return ""
	}
	defer f.Close()
	content, _ := io.ReadAll(io.LimitReader(f, maxProcFile))
	return string(content)
}
