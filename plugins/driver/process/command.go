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

// maxOpenFiles is the limit of open files for every command, if the node permits it.
const maxOpenFiles = 1 << 20

// Command is a program to start in a new session. It dies with the process that starts it, and inherits only that
// process's resource limits.
type Command struct {
	Path       string
	Argv       []string // including the program name
	Env        []string
	Dir        string
	Credential *Credential // nil means this process's user
	// ChangesUser starts the program as root, with Credential's supplementary groups. The program then switches to
	// the IDs itself.
	ChangesUser bool
	// Files become the descriptors from 3 on.
	Files []*os.File
	// OOMScoreAdj is as in /proc/PID/oom_score_adj. It is never inherited.
	OOMScoreAdj int64
	Binding     Binding
	// Tree, if set, holds mounts for this command alone. Path is then looked up in it, as by LookPath.
	Tree *Tree

	// firstLine is the first line of the program, if probe found the program and Dir. Errors must not quote it,
	// because the user may have no right to read it.
	firstLine string
	// inaccessibleDir is the first directory on the path to Dir that the user may not enter, if probe found one.
	inaccessibleDir string
}

// Stdio holds the standard files of a process. A nil file means /dev/null.
type Stdio struct {
	In, Out, Err *os.File
	// Terminal makes In the controlling terminal.
	Terminal bool
}

// chown makes the user the owner of the pipes or the terminal, because opening /dev/stdout checks their permissions.
// allUsers also opens pipes to all users of a container. That is safe, because only a process that holds a pipe has a
// path to it.
func (s Stdio) chown(user *Credential, allUsers bool) (err error) {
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

// Credential holds the user and group IDs with which a program runs.
type Credential struct {
	UID    int
	GID    int
	Groups []int
}

// firstInaccessibleDir returns the topmost directory of a path whose mode keeps the user out, or "". It ignores ACLs.
func (c *Credential) firstInaccessibleDir(dir string) (closed string) {
	for ; c != nil && c.UID != 0 && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		var stat unix.Stat_t
		search := uint32(unix.S_IXOTH)
		switch {
		case unix.Stat(dir, &stat) != nil:
			continue
		case int(stat.Uid) == c.UID:
			search = unix.S_IXUSR
		case int(stat.Gid) == c.GID || slices.Contains(c.Groups, int(stat.Gid)):
			search = unix.S_IXGRP
		}
		if stat.Mode&search == 0 {
			closed = dir
		}
	}
	return closed
}

// String describes a command in errors. It includes the directory, because the kernel does not report whether the
// directory or the program caused a start to fail.
func (c Command) String() string {
	if c.Credential == nil {
		return fmt.Sprintf("%s in %s", c.Path, c.Dir)
	}
	return fmt.Sprintf("%s in %s as user %d", c.Path, c.Dir, c.Credential.UID)
}

// probe accesses the command's directory and program. It returns once their file systems have responded, even with an error.
func (c *Command) probe() {
	_, dirErr := os.Stat(c.Dir)
	c.inaccessibleDir = c.Credential.firstInaccessibleDir(c.Dir)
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
	case errors.Is(err, syscall.EACCES) && c.inaccessibleDir != "":
		return fmt.Sprintf(": the user may not enter %s; if that is Nomad's data_dir or a directory above it, run chmod 711 on it", c.inaccessibleDir)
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

// raiseLimits raises this process's resource limits as far as it can. Its children inherit them. RDMA pins memory, so
// the usual limit on locked memory breaks NCCL.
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
