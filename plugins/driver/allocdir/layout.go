package allocdir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// Nomad creates the directories sharedName and logsName. privateName holds the keeper's files, and only its owner can
// modify it.
const (
	sharedName  = "alloc"
	logsName    = "logs"
	privateName = ".gangd"
)

// secretsName is NOMAD_SECRETS_DIR, in a task's directory.
const secretsName = "secrets"

// Directories in privateName.
const tempName, containersName = "tmp", "containers"

// tmpfsNames are the directories of a task on which Nomad mounts a tmpfs.
var tmpfsNames = []string{secretsName, "private"}

// Shared returns the path of NOMAD_ALLOC_DIR.
func (d Dir) Shared() string { return filepath.Join(string(d), sharedName) }

// Logs returns the directory in which Nomad writes the task's logs.
func (d Dir) Logs() string { return filepath.Join(d.Shared(), logsName) }

// CurrentRun returns the directory for the state of the current run that must survive its keeper.
func (d Dir) CurrentRun() string { return filepath.Join(string(d), privateName, "run") }

// LocalSave returns the directory, in CurrentRun, for a last save that is uploaded after the run has ended.
func (d Dir) LocalSave() string { return filepath.Join(d.CurrentRun(), "save") }

// StoredFiles returns the directory, in CurrentRun, for hard links to the checkpoint files that are already in the blob store.
func (d Dir) StoredFiles() string { return filepath.Join(d.CurrentRun(), "stored") }

// RestoreDir returns the directory for the local files from which a checkpoint is being restored.
func (d Dir) RestoreDir() string { return d.join(privateName, "restoring") }

// ContainersDir returns the directory for the ranks' writable layers.
func (d Dir) ContainersDir() string { return filepath.Join(string(d), privateName, containersName) }

func (d Dir) join(names ...string) string { return filepath.Join(string(d), filepath.Join(names...)) }

// Temp returns the directory that MakeTemp creates.
func (d Dir) Temp() string { return d.join(privateName, tempName) }

// MakeTemp creates a directory with the permissions of /tmp, and returns its path.
func (d Dir) MakeTemp() (string, error) {
	if d == "" {
		return "", errors.New("the task has no allocation directory")
	}
	path := d.Temp()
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
