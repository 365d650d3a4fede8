package process

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/plugins/driver/cgroup"
)

// probeTimeout is how long a command's file systems may take to respond before the command is started.
const probeTimeout = 20 * time.Second

const thawPoll = 50 * time.Millisecond

// Exit describes how a process ended.
type Exit struct {
	Code   int
	Signal syscall.Signal // 0 unless a signal killed it
}

func (e Exit) String() string {
	if e.Signal != 0 {
		return fmt.Sprintf("was killed by %s", unix.SignalName(e.Signal))
	}
	return fmt.Sprintf("exited with code %d", e.Code)
}

// Child is a process that a Spawner started.
type Child struct {
	PID int
	// BindErr is the reason why the command's Binding was not fully applied.
	BindErr error

	namespace *os.File // keeps its first mount namespace alive; may be nil
	done      chan struct{}
	exit      Exit
}

// Done returns a channel that is closed when the process has exited and been reaped.
func (c *Child) Done() <-chan struct{} { return c.done }

// Exited reports whether Done is closed.
func (c *Child) Exited() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// Exit returns how the process ended. It is valid once Done is closed.
func (c *Child) Exit() Exit { return c.exit }

// Signal sends a signal to the process group of the child.
func (c *Child) Signal(s syscall.Signal) error {
	if c.Exited() { // the PID may have been reused
		return os.ErrProcessDone
	}
	return unix.Kill(-c.PID, s)
}

// Spawner starts and reaps all children of this process, and reaps their orphans. A process must have at most one
// Spawner, and must not start children by other means.
type Spawner struct {
	cgroup    cgroup.Group
	cgroupDir *os.File // the open v2 cgroup, or nil
	forks     chan func()
	timeout   time.Duration // equals probeTimeout, except in tests
	// privateNetwork is true after IsolateNetwork.
	privateNetwork bool
	// ownsNamespace is true while nothing else is in the forking thread's mount namespace. Only that thread uses it.
	ownsNamespace bool

	mu       sync.Mutex // held from the fork until the child has been added to the map below
	children map[int]*Child
}

// NewSpawner makes this process the reaper of all its orphaned descendants, and sets the resource limits that its
// children inherit. Each child is in group from its first instruction.
func NewSpawner(group cgroup.Group) (*Spawner, error) {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return nil, fmt.Errorf("become the reaper of orphaned processes: %w", err)
	}
	raiseLimits()
	hideDescriptors()
	s := &Spawner{cgroup: group, forks: make(chan func()), timeout: probeTimeout, children: make(map[int]*Child)}
	var err error
	s.cgroupDir, err = group.Open()
	if err != nil {
		return nil, err
	}
	joined := make(chan error)
	go s.forkAll(group, joined)
	if err := <-joined; err != nil {
		return nil, err
	}
	ended := make(chan os.Signal, 1)
	signal.Notify(ended, syscall.SIGCHLD)
	go s.reapAll(ended)
	return s, nil
}

// Reset replaces the forking thread, and with it all mounts, namespaces and restrictions that earlier calls
// have set up. A private network is replaced by a new one. No child may be running or starting, and none
// may be started after an error.
func (s *Spawner) Reset() error {
	s.forks <- runtime.Goexit // the thread ends with the goroutine that is locked to it
	joined := make(chan error)
	go s.forkAll(s.cgroup, joined)
	if err := <-joined; err != nil || !s.privateNetwork {
		return err
	}
	return s.IsolateNetwork()
}

// forkAll performs all forks on one thread, for two reasons. First, a process starts in the v1 cgroups of the thread
// that forks it. Second, the parent-death signal is sent when that thread exits. The thread lives until Reset.
func (s *Spawner) forkAll(group cgroup.Group, joined chan<- error) {
	runtime.LockOSThread()
	if unix.Gettid() == os.Getpid() {
		// The main thread represents the process, which must stay outside the cgroups. Keeping it locked here forces
		// the next goroutine onto another thread.
		other := make(chan error)
		go s.forkAll(group, other)
		joined <- <-other
		runtime.UnlockOSThread()
		return
	}
	s.ownsNamespace = false
	err := group.JoinThread()
	joined <- err
	if err != nil {
		return
	}
	for fork := range s.forks {
		fork()
	}
}

func (s *Spawner) reapAll(ended <-chan os.Signal) {
	missed := time.NewTicker(time.Second) // signals can be coalesced
	for {
		select {
		case <-ended:
		case <-missed.C:
		}
		for s.reap() {
		}
	}
}

func (s *Spawner) reap() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	var status unix.WaitStatus
	pid, err := unix.Wait4(-1, &status, unix.WNOHANG, nil)
	if errors.Is(err, unix.EINTR) {
		return true
	}
	if err != nil || pid <= 0 {
		return false
	}
	child := s.children[pid]
	if child == nil {
		return true // the process was an orphan, for which nothing waits
	}
	delete(s.children, pid)
	child.namespace.Close()
	if status.Signaled() {
		child.exit.Signal = status.Signal()
		child.exit.Code = 128 + int(status.Signal())
	} else {
		child.exit.Code = status.ExitStatus()
	}
	close(child.done)
	return true
}

// ErrFileSystemHung is wrapped if a start times out on the file system of its program, its directory or a mount.
var ErrFileSystemHung = errors.New("a file system did not respond")

// Prepared is a command whose file systems have responded, so that they will not block its start.
type Prepared struct {
	spawner *Spawner
	command Command
	tree    *os.File // the mount namespace for command.Tree; the finalizer closes it if the command never starts
}

// Prepare waits up to 20 s for the command's file systems to respond. It holds no lock, so that it does not delay an
// order to end the lane.
//
// Go's runtime is blocked from a child's fork until its exec, so a child that hung on a network file system would
// hang this process too. For the same reason, Prepare also waits for as long as the group is frozen.
func (s *Spawner) Prepare(c Command) (Prepared, error) {
	p := Prepared{spawner: s, command: c}
	done := make(chan error, 1)
	go func() {
		var err error
		if c.Tree == nil {
			p.command.probe()
		} else {
			p.tree, err = s.buildTree(&p.command)
		}
		done <- err
	}()
	select {
	case err := <-done:
		for err == nil && s.cgroup.Frozen() {
			time.Sleep(thawPoll)
		}
		return p, err
	case <-time.After(s.timeout):
		return Prepared{}, fmt.Errorf("start %v: %w within %v", c, ErrFileSystemHung, s.timeout)
	}
}

// ProbePaths waits for the file systems of the paths to respond, as Prepare does for a command.
func (s *Spawner) ProbePaths(paths []string) error {
	done := make(chan struct{})
	go func() {
		for _, path := range paths {
			_, _ = os.Stat(path) // an error is a response too
		}
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-time.After(s.timeout):
		return fmt.Errorf("%w within %v", ErrFileSystemHung, s.timeout)
	}
}

// Start starts the command with the given standard output and error, and no other open files. It returns once the
// command is running, or with the reason why it could not start.
func (p Prepared) Start(stdout, stderr *os.File) (*Child, error) {
	return p.StartWith(Stdio{Out: stdout, Err: stderr})
}

// StartWith is like Start, but can also set the standard input.
func (p Prepared) StartWith(stdio Stdio) (*Child, error) {
	s := p.spawner
	c := p.command
	defer p.tree.Close()
	if err := stdio.chown(c.Credential, c.ChangesUser); err != nil {
		return nil, fmt.Errorf("start %v: %w", c, err)
	}
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return nil, fmt.Errorf("start %v: %w", c, err)
	}
	defer null.Close()
	stdio.In = cmp.Or(stdio.In, null)
	stdio.Out = cmp.Or(stdio.Out, null)
	stdio.Err = cmp.Or(stdio.Err, null)
	attr := c.attr(stdio)
	if s.cgroupDir != nil {
		attr.Sys.UseCgroupFD = true
		attr.Sys.CgroupFD = int(s.cgroupDir.Fd())
	}
	var child *Child
	forked := make(chan struct{})
	s.forks <- func() {
		defer close(forked)
		err = s.cgroup.Fork(func() (err error) {
			child, err = s.fork(c, attr, p.tree)
			return err
		})
	}
	<-forked
	if err != nil {
		return nil, fmt.Errorf("start %v: %w%s", c, err, c.hint(err))
	}
	return child, nil
}

func (s *Spawner) fork(c Command, attr *syscall.ProcAttr, tree *os.File) (*Child, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ownsNamespace = false
	defer setOOMScoreAdj(c.OOMScoreAdj)()
	restore, bindErr := c.Binding.apply()
	defer restore()
	leave, err := enterTree(tree)
	if err != nil {
		return nil, err
	}
	pid, err := syscall.ForkExec(c.Path, c.Argv, attr)
	leave()
	if err != nil {
		return nil, err
	}
	child := &Child{PID: pid, BindErr: cmp.Or(bindErr, c.Binding.reapply(pid)), done: make(chan struct{})}
	// Keep the namespace open. Otherwise a child that leaves it after this thread has left would lose the mounts in
	// the path of its /proc/self/exe, by which Apptainer finds its installation.
	namespace := threadNamespace
	if tree != nil {
		namespace = descriptorPath(tree)
	}
	child.namespace, _ = os.Open(namespace)
	s.children[pid] = child
	return child, nil
}
