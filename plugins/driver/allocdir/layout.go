package allocdir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/gangd/gangd/plugins/driver/process"
)

// Nomad creates sharedName and logsName. privateName holds the keeper's files, and only its owner can modify it.
const (
	sharedName  = "alloc"
	logsName    = "logs"
	privateName = ".gangd"
)

// Directories in privateName, which also has one called sharedName.
const tempName, containersName = "tmp", "containers"

// Shared is NOMAD_ALLOC_DIR.
func (d Dir) Shared() string { return filepath.Join(string(d), sharedName) }

// Logs is where Nomad writes the task's logs.
func (d Dir) Logs() string { return filepath.Join(d.Shared(), logsName) }

// CurrentRun is a directory for what must outlast the keeper of a run.
func (d Dir) CurrentRun() string { return filepath.Join(string(d), privateName, "run") }

// Containers is a directory for the ranks' writable layers.
func (d Dir) Containers() string { return filepath.Join(string(d), privateName, containersName) }

// ProtectLogs keeps the lane's user from placing symbolic links where Nomad writes logs as root.
func (d Dir) ProtectLogs() error {
	uid := os.Geteuid()
	return errors.Join(
		os.Chown(d.Shared(), uid, -1), os.Chmod(d.Shared(), fs.ModeSticky|0o777),
		os.Lchown(d.Logs(), uid, -1), os.Chmod(d.Logs(), 0o755),
	)
}

// SharedView returns a view in which a directory of the keeper's replaces Shared, with the same entries mounted in it.
//
// A restarting Nomad client makes Shared and those entries world-writable, as root and through symbolic
// links. No permissions can therefore keep a user who reaches Shared from redirecting that, or the logs.
func (d Dir) SharedView() (view process.Isolation, _ error) {
	own, err := d.makeSticky(sharedName)
	if err != nil {
		return view, err
	}
	view.Replace = []process.Bind{{Source: own, Target: d.Shared()}}
	entries, err := os.ReadDir(d.Shared())
	for _, entry := range entries {
		view.Keep = append(view.Keep, filepath.Join(d.Shared(), entry.Name()))
	}
	return view, err
}

// MakeTemp creates a directory with the permissions of /tmp, and returns its path.
func (d Dir) MakeTemp() (string, error) { return d.makeSticky(tempName) }

func (d Dir) makeSticky(name string) (string, error) {
	if d == "" {
		return "", errors.New("the task has no allocation directory")
	}
	path := filepath.Join(string(d), privateName, name)
	if err := os.MkdirAll(path, 0o700); err != nil {
		return "", err
	}
	return path, os.Chmod(path, fs.ModeSticky|0o777)
}

// WriteFile creates a read-only file to be mounted for the lane, and returns its path.
func (d Dir) WriteFile(name string, content []byte) (string, error) {
	path := filepath.Join(string(d), privateName, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return "", err
	}
	return path, errors.Join(os.WriteFile(path, content, 0o644), os.Chmod(path, 0o644))
}
