// Package lane defines a lane's files on its node, and the protocol of its keeper's control socket. These are the
// only interface between the driver plugin and the keeper, which may be from different releases.
package lane

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/plugins/driver/cgroup"
	"github.com/gangd/gangd/plugins/driver/process"
)

const lockName = "lock"

// EnvDir is the environment variable that identifies every process of a lane, including descendants. Its value is the
// lane's directory.
const EnvDir = "GANGD_LANE_DIR"

// Dir is the directory of one lane.
type Dir string

// DirOf returns the directory of a task's lane. The name is short regardless of the task's ID, so that socket paths stay short.
func DirOf(stateDir, taskID string) Dir {
	sum := sha256.Sum256([]byte(taskID))
	return Dir(filepath.Join(stateDir, hex.EncodeToString(sum[:6])))
}

// CheckStateDir returns an error if stateDir is too long for the paths of the lanes' sockets.
func CheckStateDir(stateDir string) error {
	if !filepath.IsAbs(stateDir) {
		return fmt.Errorf("state_dir: %q is not an absolute path", stateDir)
	}
	if longest := DirOf(stateDir, "").RunnerSocket(999); len(longest) > runner.MaxSocketPath {
		return fmt.Errorf("state_dir: %q is too long by %d bytes for Unix socket paths: choose a shorter one, such as /run/gangd",
			stateDir, len(longest)-runner.MaxSocketPath)
	}
	return nil
}

// RelaySocket returns the socket on which the driver plugin relays the leader's renewals to the keepers.
func RelaySocket(stateDir string) string { return filepath.Join(stateDir, "relay.sock") }

// CheckpointPaths returns the directory in stateDir that can hold the named paths of checkpoint directories. It is not
// a lane's directory.
func CheckpointPaths(stateDir string) string { return filepath.Join(stateDir, "checkpoints") }

func (d Dir) path(name string) string { return filepath.Join(string(d), name) }

// Name returns the lane's name on its node, which is 12 hexadecimal digits.
func (d Dir) Name() string { return filepath.Base(string(d)) }

// ControlSocket returns the socket on which the keeper serves the driver plugin.
func (d Dir) ControlSocket() string { return d.path("control.sock") }

// RunnerSocket returns the socket on which the keeper listens for a rank.
func (d Dir) RunnerSocket(localRank int) string { return d.path(fmt.Sprintf("r%d.sock", localRank)) }

// KeeperLog returns the path of the keeper's log.
func (d Dir) KeeperLog() string { return d.path("keeper.log") }

// Output returns the file that stores one output stream of the ranks: stdout.log or stderr.log.
func (d Dir) Output(stream string) string { return d.path(stream + ".log") }

// ErrLocked is wrapped if a lane already has a keeper.
var ErrLocked = errors.New("the lane already has a keeper")

// Lock creates the directory if necessary, and locks the lane. The lock belongs to the open file: a keeper inherits
// it at its start, and holds it until it exits. Runners, which may run as another user, can traverse the directory to
// reach their sockets, but cannot read anything in it.
func (d Dir) Lock() (*os.File, error) {
	if err := os.MkdirAll(string(d), 0o711); err != nil {
		return nil, fmt.Errorf("create the lane directory: %w", err)
	}
	if err := os.Chmod(string(d), 0o711); err != nil { // regardless of the umask
		return nil, fmt.Errorf("create the lane directory: %w", err)
	}
	f, err := os.OpenFile(d.path(lockName), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock a lane: %w", err)
	}
	return f, d.tryLock(f)
}

func (d Dir) tryLock(f *os.File) error {
	err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		err = ErrLocked
	}
	if err != nil {
		return errors.Join(fmt.Errorf("lock lane %s: %w", d, err), f.Close())
	}
	return nil
}

// Inherit is like Lock for the keeper, which inherits the open lock file from the process that starts it.
func (d Dir) Inherit(fd int) (*os.File, error) {
	unix.CloseOnExec(fd)
	f := os.NewFile(uintptr(fd), d.path(lockName))
	if f == nil {
		return nil, fmt.Errorf("lock lane %s: a keeper must be started by the driver plugin, which locks its lane", d)
	}
	return f, d.tryLock(f)
}

// Prepare empties the directory of a locked lane, and writes the configuration into it.
func (d Dir) Prepare(c Config) error {
	entries, err := os.ReadDir(string(d))
	if err := errors.Join(err, d.RemoveSharedMemory()); err != nil {
		return fmt.Errorf("remove a previous keeper's files: %w", err)
	}
	for _, e := range entries {
		if e.Name() == lockName {
			continue
		}
		if err := os.RemoveAll(d.path(e.Name())); err != nil {
			return fmt.Errorf("remove a previous keeper's files: %w", err)
		}
	}
	return d.write("config.json", c)
}

// Config reads the configuration that the keeper was started with.
func (d Dir) Config() (Config, error) {
	var c Config
	return c, d.read("config.json", &c)
}

// Keeper is the record that a keeper writes about itself.
type Keeper struct {
	process.Ref
	StartedAt time.Time    `json:"started_at"`
	Group     cgroup.Group `json:"group"`
}

// SetKeeper records the keeper, so that other processes can find it.
func (d Dir) SetKeeper(k Keeper) error { return d.write("keeper.json", k) }

// Keeper reads the keeper's record. The error wraps fs.ErrNotExist if the keeper has not written it yet.
func (d Dir) Keeper() (Keeper, error) {
	var k Keeper
	return k, d.read("keeper.json", &k)
}

// Exit describes how a lane ended.
type Exit struct {
	Code        int       `json:"code"`
	Signal      int       `json:"signal,omitempty"`
	OutOfMemory bool      `json:"out_of_memory,omitempty"`
	Message     string    `json:"message,omitempty"` // set if the lane failed
	At          time.Time `json:"at"`
	// Events holds the task events that no driver plugin had read when the keeper exited.
	Events []Event `json:"events,omitempty"`
}

// SetExit records the lane's end, durably.
func (d Dir) SetExit(e Exit) error { return d.write("exit.json", e) }

// Exit reads how the lane ended. The error wraps fs.ErrNotExist if the lane has not ended, or its keeper was lost.
func (d Dir) Exit() (Exit, error) {
	var e Exit
	return e, d.read("exit.json", &e)
}

// Remove deletes the directory, and the lane's shared memory.
func (d Dir) Remove() error { return errors.Join(d.RemoveSharedMemory(), os.RemoveAll(string(d))) }

// List returns the lanes below stateDir.
func List(stateDir string) ([]Dir, error) {
	entries, err := os.ReadDir(stateDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var dirs []Dir
	for _, e := range entries {
		if path := filepath.Join(stateDir, e.Name()); e.IsDir() && path != CheckpointPaths(stateDir) {
			dirs = append(dirs, Dir(path))
		}
	}
	return dirs, err
}

// write replaces a file atomically, so that a reader sees either the old or the new content.
func (d Dir) write(name string, value any) error {
	content, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return fmt.Errorf("write %s: %w", d.path(name), err)
	}
	f, err := os.CreateTemp(string(d), name+".*") // mode 0600, because the file may contain secrets
	if err != nil {
		return fmt.Errorf("write %s: %w", d.path(name), err)
	}
	defer os.Remove(f.Name())
	_, err = f.Write(append(content, '\n'))
	err = errors.Join(err, f.Sync(), f.Close())
	if err == nil {
		err = os.Rename(f.Name(), d.path(name))
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", d.path(name), err)
	}
	return nil
}

func (d Dir) read(name string, into any) error {
	content, err := os.ReadFile(d.path(name))
	if err != nil {
		return err
	}
	if err := json.Unmarshal(content, into); err != nil {
		return fmt.Errorf("read %s: %w", d.path(name), err)
	}
	return nil
}

// envSearchTimeout limits the search through the environments of all processes. Reading one blocks if that process
// hangs while it holds its memory lock.
const envSearchTimeout = time.Second

// ProcessesByEnv returns all processes on the host that have this lane's EnvDir in their environment. A launcher such
// as docker has a daemon start them, so they are neither in the lane's cgroup nor descendants of its keeper.
func (d Dir) ProcessesByEnv() ([]int, error) {
	type result struct {
		found []process.Ref
		err   error
	}
	done := make(chan result, 1)
	go func() {
		found, err := process.WithEnv(EnvDir + "=" + string(d))
		done <- result{found, err}
	}()
	select {
	case r := <-done:
		var pids []int
		for _, ref := range r.found {
			if ref.Alive() { // excludes zombies
				pids = append(pids, ref.PID)
			}
		}
		return pids, r.err
	case <-time.After(envSearchTimeout):
		return nil, fmt.Errorf("list the processes of %s: timed out after %v", d, envSearchTimeout)
	}
}
