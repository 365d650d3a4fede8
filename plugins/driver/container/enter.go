package container

import "C" // for enter.c

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/plugins/driver/process"
)

// These values of the first argument select the role of a child process of this program. Each comment lists the
// remaining arguments. All IDs in them are host IDs.
const (
	// namespaceArgument OWNER creates a user namespace, closes stderr, and exits at the end of stdin.
	namespaceArgument = "container-namespace"
	// Argument UID GID joins a user namespace, creates a mount namespace, and continues in Main.
	Argument = "container-create"
	// execArgument UID GID HOST_USER DIR PROGRAM... joins both namespaces, and executes a program.
	execArgument = "container-exec"
)

const (
	ownBinary = "/proc/self/exe"
	// envPrefix is prefixed to each environment variable until the process is in its container. Otherwise a library
	// in LD_PRELOAD would run as root.
	envPrefix = "+"
)

// Container is the file system of one rank.
type Container struct {
	// Layer is the host directory that receives all writes to the image's file system.
	Layer string
	// Dir and Home are the start and home directories in that file system.
	Dir, Home string

	runtime *Runtime
	mounts  *os.File
}

// Command returns a command that runs inner in the container, with no process in between.
func (c *Container) Command(inner process.Command) process.Command {
	outer := c.runtime.command(execArgument, c.mounts)
	outer.Argv = slices.Concat(outer.Argv, []string{strconv.FormatBool(c.runtime.cfg.HostUser), inner.Dir}, inner.Argv)
	outer.OOMScoreAdj = inner.OOMScoreAdj
	outer.Binding = inner.Binding
	for _, variable := range inner.Env {
		outer.Env = append(outer.Env, envPrefix+variable)
	}
	return outer
}

func (r *Runtime) command(argument string, files ...*os.File) process.Command {
	host := r.user.host
	return process.Command{
		Path: ownBinary, Argv: []string{"gangd-container", argument, strconv.Itoa(host.UID), strconv.Itoa(host.GID)}, Dir: "/",
		Credential: &host, ChangesUser: true, Files: append([]*os.File{r.users}, files...),
	}
}

// newUserNamespace creates a user namespace whose uid_map and gid_map are uids and gids. The kernel charges the
// namespace's inotify instances and other limited objects to its owner, which must therefore not be root.
func newUserNamespace(owner int, uids, gids string) (*os.File, error) {
	cmd := exec.Command(ownBinary, namespaceArgument, strconv.Itoa(owner))
	cmd.Env = []string{}
	stdin, inErr := cmd.StdinPipe()
	stderr, outErr := cmd.StderrPipe()
	if err := cmp.Or(inErr, outErr); err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	defer func() {
		_ = stdin.Close()
		_ = cmd.Wait() // a Spawner may reap the child first
	}()
	if problem, _ := io.ReadAll(stderr); len(problem) > 0 {
		return nil, errors.New(strings.TrimSpace(string(problem)))
	}
	dir := fmt.Sprintf("/proc/%d/", cmd.Process.Pid)
	if err := cmp.Or(os.WriteFile(dir+"uid_map", []byte(uids), 0), os.WriteFile(dir+"gid_map", []byte(gids), 0)); err != nil {
		return nil, fmt.Errorf("map subordinate IDs: %w", errors.Unwrap(err))
	}
	return os.Open(dir + "ns/user")
}
