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

// reachTimeout bounds how long a command's file systems may take to answer
// before it is started.
const reachTimeout = 20 * time.Second

const thawPoll = 50 * time.Millisecond

// Exit is how a process ended.
type Exit struct {
	Code   int
	Signal syscall.Signal // 0 where it exited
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
	// BindErr is why the process runs without all of its command's Binding.
	BindErr error

	namespace *os.File // keeps its first mount namespace alive; may be nil
	done      chan struct{}
	exit      Exit
}

// Done is closed when the process has ended and was reaped.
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

// Exit is how it ended; valid once Done is closed.
func (c *Child) Exit() Exit { return c.exit }

// Signal sends a signal to the process group of the child.
func (c *Child) Signal(s syscall.Signal) error {
	if c.Exited() { // the ID may be another's by now
		return os.ErrProcessDone
	}
	return unix.Kill(-c.PID, s)
}

// Spawner starts and reaps all children of this process, and those of its
// children that lost their parent. A process has at most one, and starts
// nothing by other means.
type Spawner struct {
	cgroup cgroup.Group
	group  *os.File // of version 2, or nil
	forks  chan func()
	limit  time.Duration // reachTimeout
	// privateNetwork is true after IsolateNetwork.
	privateNetwork bool
	// ownsNamespace is true while nothing else is in the forking thread's mount namespace. Only that thread uses it.
	ownsNamespace bool

	mu       sync.Mutex // held from fork to the entry in children
	children map[int]*Child
}

// NewSpawner makes this process the parent of all orphans below it, with the
// limits that its children are to have. What is started is in the group from
// its first instruction on.
func NewSpawner(group cgroup.Group) (*Spawner, error) {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return nil, fmt.Errorf("become the reaper of orphaned processes: %w", err)
	}
	raiseLimits()
	hideDescriptors()
	s := &Spawner{cgroup: group, forks: make(chan func()), limit: reachTimeout, children: make(map[int]*Child)}
	var err error
	s.group, err = group.Open()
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

// forkAll forks from one thread, for two reasons. A process starts in the
// version 1 groups of the thread that forks it; and the signal at a parent's
// death comes at the death of that thread. This one lives until Reset.
func (s *Spawner) forkAll(group cgroup.Group, joined chan<- error) {
	runtime.LockOSThread()
	if unix.Gettid() == os.Getpid() {
		// The first thread stands for its process, which stays outside. While it
		// is held here, another one has to do it.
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
	missed := time.NewTicker(time.Second) // one signal may stand for many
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
		return true // an orphan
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

// Reached is a command whose file systems have answered, so that its start will
// not be held up by them.
type Reached struct {
	spawner *Spawner
	command Command
	tree    *os.File // the mount namespace for command.Tree; if it never starts, the finalizer closes it
}

// Reach asks the command's file systems for an answer, for up to 20 s. Nobody
// who orders the end of a lane is to wait for that: it is done without a lock.
// From the fork to the exec, Go's runtime stands still with the child, so one
// that hung on a network file system would take this process with it. For the
// same reason, it then waits for as long as the group is frozen.
func (s *Spawner) Reach(c Command) (Reached, error) {
	r := Reached{spawner: s, command: c}
	answered := make(chan error, 1)
	go func() {
		var err error
		if c.Tree == nil {
			r.command.touch()
		} else {
			r.tree, err = s.buildTree(&r.command)
		}
		answered <- err
	}()
	select {
	case err := <-answered:
		for err == nil && s.cgroup.Frozen() {
			time.Sleep(thawPoll)
		}
		return r, err
	case <-time.After(s.limit):
		return Reached{}, fmt.Errorf("start %v: %w within %v", c, ErrFileSystemHung, s.limit)
	}
}

// ReachPaths waits for the file systems of some paths, as Reach does for those of a command.
func (s *Spawner) ReachPaths(paths []string) error {
	answered := make(chan struct{})
	go func() {
		for _, path := range paths {
			_, _ = os.Stat(path) // an error is an answer too
		}
		close(answered)
	}()
	select {
	case <-answered:
		return nil
	case <-time.After(s.limit):
		return fmt.Errorf("%w within %v", ErrFileSystemHung, s.limit)
	}
}

// Start starts the command; the files become its standard output and error, and
// it has no others. It returns when the command runs, or with the reason why it
// does not.
func (r Reached) Start(stdout, stderr *os.File) (*Child, error) {
	return r.StartWith(Stdio{Out: stdout, Err: stderr})
}

// StartWith is Start with a choice of standard input.
func (r Reached) StartWith(stdio Stdio) (*Child, error) {
	s := r.spawner
	c := r.command
	defer r.tree.Close()
	if err := stdio.giveTo(c.Credential, c.ChangesUser); err != nil {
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
	if s.group != nil {
		attr.Sys.UseCgroupFD = true
		attr.Sys.CgroupFD = int(s.group.Fd())
	}
	var child *Child
	forked := make(chan struct{})
	s.forks <- func() {
		defer close(forked)
		err = s.cgroup.Fork(func() (err error) {
			child, err = s.fork(c, attr, r.tree)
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
	// A child that leaves its mount namespace after this thread has would lose the mounts in the
	// path of its /proc/self/exe, by which Apptainer finds its installation.
	namespace := threadNamespace
	if tree != nil {
		namespace = descriptorPath(tree)
	}
	child.namespace, _ = os.Open(namespace)
	s.children[pid] = child
	return child, nil
}
