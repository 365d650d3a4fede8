// Package process starts and reaps the processes of a lane, and finds them and their descendants.
package process

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// ticksPerSecond is USER_HZ, the unit of times in /proc. It is 100 on every architecture on which Linux supports GPUs.
const ticksPerSecond = 100

// Ref identifies a process, even if its PID is later reused.
type Ref struct {
	PID int `json:"pid"`
	// Started is in clock ticks after boot, field 22 of /proc/PID/stat.
	Started uint64 `json:"started"`
}

// Find returns a Ref to the process that currently has the PID.
func Find(pid int) (Ref, error) {
	s, err := Read(pid)
	if err != nil {
		return Ref{}, fmt.Errorf("find process %d: %w", pid, err)
	}
	return Ref{PID: pid, Started: s.Started}, nil
}

// Alive reports whether any thread of the process is still running. A zombie is not alive.
func (r Ref) Alive() bool {
	s, err := Read(r.PID)
	return err == nil && s.Started == r.Started && !s.hasEnded()
}

// Signal sends a signal to the process, and never to another process that has reused its PID.
func (r Ref) Signal(s syscall.Signal) error {
	p, err := os.FindProcess(r.PID) // holds a pidfd, so the process that is checked below is the one that gets the signal
	if err != nil {
		return err
	}
	defer p.Release()
	if !r.Alive() {
		return os.ErrProcessDone
	}
	return p.Signal(s)
}

// Stat holds selected fields of /proc/PID/stat.
type Stat struct {
	PID      int
	State    byte
	Parent   int
	Threads  int
	Started  uint64
	User     time.Duration
	System   time.Duration
	RSSBytes uint64
	// Kernel is true for a kernel thread.
	Kernel bool
}

// kernelFlag is PF_KTHREAD, in field 9 of /proc/PID/stat.
const kernelFlag = 0x00200000

// hasEnded reports whether no thread is left. After a process is killed, its main thread may be a zombie while other
// threads still hold its files, ports and GPUs.
func (s Stat) hasEnded() bool { return (s.State == 'Z' || s.State == 'X') && s.Threads <= 1 }

// Read reads a process's state.
func Read(pid int) (Stat, error) {
	content, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return Stat{}, err
	}
	return parseStat(pid, string(content))
}

var errStat = errors.New("unexpected format of /proc/PID/stat")

// parseStat parses the format of proc(5). The second field may contain anything, but no field after it contains a parenthesis.
func parseStat(pid int, content string) (Stat, error) {
	end := strings.LastIndexByte(content, ')')
	fields := strings.Fields(content[end+1:])
	if end < 0 || len(fields) < 22 {
		return Stat{}, errStat
	}
	number := func(field int) uint64 { // numbered from 1, as in proc(5)
		n, err := strconv.ParseUint(fields[field-3], 10, 64)
		if err != nil {
			return 0
		}
		return n
	}
	return Stat{
		PID:      pid,
		State:    fields[0][0],
		Parent:   int(number(4)),
		Threads:  int(number(20)),
		Started:  number(22),
		User:     ticks(number(14)),
		System:   ticks(number(15)),
		RSSBytes: number(24) * uint64(os.Getpagesize()),
		Kernel:   number(9)&kernelFlag != 0,
	}, nil
}

func ticks(n uint64) time.Duration { return time.Duration(n) * time.Second / ticksPerSecond }

// HasChildren reports whether this process has any children, including zombies. Unlike Descendants, it does not read
// all of /proc.
func HasChildren() bool {
	return !errors.Is(unix.Waitid(unix.P_ALL, 0, new(unix.Siginfo), unix.WEXITED|unix.WNOHANG|unix.WNOWAIT|unix.WALL, nil), unix.ECHILD)
}

// Descendants returns the descendants of a process, excluding zombies.
func Descendants(root int) ([]Stat, error) {
	pids, err := listPIDs()
	if err != nil {
		return nil, fmt.Errorf("list the descendants of process %d: %w", root, err)
	}
	children := make(map[int][]Stat)
	for _, pid := range pids {
		if s, err := Read(pid); err == nil { // an error means that the process is gone
			children[s.Parent] = append(children[s.Parent], s)
		}
	}
	var found []Stat
	next := children[root]
	for len(next) > 0 {
		s := next[0]
		next = append(next[1:], children[s.PID]...)
		if !s.hasEnded() {
			found = append(found, s)
		}
	}
	return found, nil
}

// WithEnv returns the processes that were started with a variable, given as "NAME=value", in their environment. It
// omits processes whose environment cannot be read.
func WithEnv(variable string) ([]Ref, error) {
	pids, err := listPIDs()
	if err != nil {
		return nil, fmt.Errorf("find processes with %s: %w", variable, err)
	}
	var found []Ref
	var environ bytes.Buffer
	entry := []byte("\x00" + variable + "\x00")
	for _, pid := range pids {
		environ.Reset()
		environ.WriteByte(0)
		if err := readEnviron(pid, &environ); err != nil || !bytes.Contains(environ.Bytes(), entry) {
			continue
		}
		if r, err := Find(pid); err == nil {
			found = append(found, r)
		}
	}
	return found, nil
}

// readEnviron appends a process's environment to a buffer. A keeper reads the environment of every process after each
// run, and os.ReadFile would need more than twice as many system calls.
func readEnviron(pid int, to *bytes.Buffer) error {
	path := "/proc/" + strconv.Itoa(pid) + "/environ"
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), path)
	defer f.Close()
	_, err = to.ReadFrom(f)
	return err
}

// listPIDs returns the host's processes. It omits kernel threads, of which a GPU server has thousands.
func listPIDs() ([]int, error) {
	dir, err := os.Open("/proc")
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	if err != nil {
		return nil, err
	}
	var pids []int
	skipped := kernelThreads()
	for _, name := range names {
		if pid, err := strconv.Atoi(name); err == nil && !skipped[name] {
			pids = append(pids, pid)
		}
	}
	return pids, nil
}

// kernelThreads returns the IDs of kthreadd's children. It is empty if this PID namespace or kernel does not show them.
func kernelThreads() map[string]bool {
	if kthreadd, err := Read(2); err != nil || !kthreadd.Kernel {
		return nil
	}
	children, _ := os.ReadFile("/proc/2/task/2/children") // needs CONFIG_PROC_CHILDREN
	ids := make(map[string]bool)
	for id := range strings.FieldsSeq(string(children)) {
		ids[id] = true
	}
	return ids
}
