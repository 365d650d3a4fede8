package process

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// maxOpenFiles is what every command may have open, where the node lets it.
const maxOpenFiles = 1 << 20

// Command is a program to be started in a session of its own. It dies with
// the process that starts it, and has nothing of that but its limits.
type Command struct {
	Path       string
	Argv       []string // with the name
	Env        []string
	Dir        string
	Credential *Credential // nil: whose this process is
	// ChangesUser starts the program as root, with Credential's supplementary groups. It assumes the IDs itself.
	ChangesUser bool
	// Files become the descriptors from 3 on.
	Files []*os.File
	// OOMScoreAdj is as in /proc/PID/oom_score_adj. It is never inherited.
	OOMScoreAdj int64
	Binding     Binding
	// Tree, if set, holds mounts for this command alone. Path is then looked up in it, as by LookPath.
	Tree *Tree

	// firstLine is that of the program, if touch found it and Dir. Errors must not quote it: the user may have no right to read it.
	firstLine string
	// closedDir is the first directory on the way to Dir that the user may not enter, if touch found one.
	closedDir string
}

// Stdio holds the standard files of a process. A nil file stands for /dev/null.
type Stdio struct {
	In, Out, Err *os.File
	// Terminal makes In the controlling terminal.
	Terminal bool
}

// giveTo makes the user own the pipes or the terminal, because opening /dev/stdout checks their permissions.
// Pipes can also be opened to all users of a container: only a process that holds one has a path to it.
func (s Stdio) giveTo(user *Credential, allUsers bool) (err error) {
	for _, file := range []*os.File{s.In, s.Out, s.Err} {
		if file != nil && user != nil {
			err = errors.Join(err, file.Chown(user.UID, -1))
		}
		if file != nil && allUsers && !s.Terminal {
			err = errors.Join(err, file.Chmod(0o666))
		}
	}
	return err
}

// Credential is whose rights a program has.
type Credential struct {
	UID    int
	GID    int
	Groups []int
}

// firstClosed returns the topmost directory of a path whose mode keeps the user out, or "". It ignores ACLs.
func (u *Credential) firstClosed(dir string) (closed string) {
	for ; u != nil && u.UID != 0 && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		var stat unix.Stat_t
		search := uint32(unix.S_IXOTH)
		switch {
		case unix.Stat(dir, &stat) != nil:
			continue
		case int(stat.Uid) == u.UID:
			search = unix.S_IXUSR
		case int(stat.Gid) == u.GID || slices.Contains(u.Groups, int(stat.Gid)):
			search = unix.S_IXGRP
		}
		if stat.Mode&search == 0 {
			closed = dir
		}
	}
	return closed
}

// String names a command in errors: of a start that fails, the kernel does not
// say whether the directory or the program is at fault.
func (c Command) String() string {
	if c.Credential == nil {
		return fmt.Sprintf("%s in %s", c.Path, c.Dir)
	}
	return fmt.Sprintf("%s in %s as user %d", c.Path, c.Dir, c.Credential.UID)
}

// touch returns once the command's file systems have answered, whatever they said.
func (c *Command) touch() {
	_, dirErr := os.Stat(c.Dir)
	c.closedDir = c.Credential.firstClosed(c.Dir)
	if f, err := os.Open(c.Path); err == nil {
		head := make([]byte, 256) // what the kernel reads of a #! line
		if n, _ := f.Read(head); dirErr == nil {
			c.firstLine, _, _ = strings.Cut(string(head[:n]), "\n")
		}
		f.Close()
	}
}

// hint explains an error of execve, which reports a missing interpreter as if the script were missing.
func (c Command) hint(err error) string {
	switch {
	case errors.Is(err, syscall.EAGAIN):
		return ": the lane may be at its process limit (max_processes_per_gpu)"
	case errors.Is(err, syscall.ENOEXEC):
		return ": a script needs a #! line"
	case errors.Is(err, syscall.EACCES) && c.closedDir != "":
		return fmt.Sprintf(": the user may not enter %s; if that is Nomad's data_dir or a directory above it, run chmod 711 on it", c.closedDir)
	case !errors.Is(err, syscall.ENOENT) || !strings.HasPrefix(c.firstLine, "#!"):
		return ""
	case strings.HasSuffix(c.firstLine, "\r"):
		return ": the script has CRLF line endings; convert it with dos2unix"
	}
	return ": the interpreter in its #! line is not on the node"
}

func (c Command) attr(stdio Stdio) *syscall.ProcAttr {
	a := &syscall.ProcAttr{
		Dir: c.Dir, Env: c.Env, Files: []uintptr{stdio.In.Fd(), stdio.Out.Fd(), stdio.Err.Fd()},
		// The signal is set after the change of user, which would clear it.
		Sys: &syscall.SysProcAttr{Setsid: true, Setctty: stdio.Terminal, Pdeathsig: syscall.SIGKILL},
	}
	if c.Credential != nil {
		a.Sys.Credential = &syscall.Credential{Uid: uint32(c.Credential.UID), Gid: uint32(c.Credential.GID)}
		for _, g := range c.Credential.Groups {
			a.Sys.Credential.Groups = append(a.Sys.Credential.Groups, uint32(g))
		}
		if c.ChangesUser {
			a.Sys.Credential.Uid = 0
			a.Sys.Credential.Gid = 0
		}
	}
	for _, file := range c.Files {
		a.Files = append(a.Files, file.Fd())
	}
	return a
}

// raiseLimits raises this process's limits, which those that it starts have
// too, as far as it can. RDMA pins memory, so that the usual limit of locked
// memory breaks NCCL.
func raiseLimits() {
	unlimited := unix.Rlimit{Cur: unix.RLIM_INFINITY, Max: unix.RLIM_INFINITY}
	if unix.Setrlimit(unix.RLIMIT_MEMLOCK, &unlimited) != nil {
		raiseToHard(unix.RLIMIT_MEMLOCK)
	}
	if unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: maxOpenFiles, Max: maxOpenFiles}) != nil {
		raiseToHard(unix.RLIMIT_NOFILE)
	}
}

func raiseToHard(resource int) {
	var limit unix.Rlimit
	if unix.Getrlimit(resource, &limit) == nil {
		limit.Cur = limit.Max
		_ = unix.Setrlimit(resource, &limit)
	}
}
