package devcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	nomadapi "github.com/hashicorp/nomad/api"
)

// dataDirMarker identifies a data directory, and is locked while a cluster uses it.
const dataDirMarker = ".gangd-dev-data"

// workdirLink is the name of a symbolic link, in the data directory, to the last run's workdir. The link exists until
// that workdir has nothing left to upload.
const workdirLink = "workdir"

// keptDirs maps the subdirectories of a data directory to their paths in the workdir.
var keptDirs = map[string]string{
	"blob":    "blob",
	"consul":  consulName + "/data",
	"nomad":   serverName + "/data",
	"secrets": "secrets",
	// Libraries that run as the service user download models into this directory. With real GPUs, the first node is
	// the only one.
	"service-home": clientName(0) + "/weights/service-home",
}

// dataDir keeps the servers' state, the blob store and the tokens across restarts. Only its owner can enter it. The
// nodes are new at each start, so their tasks need no access to it, and its path can be of any length.
type dataDir struct {
	path string
	lock *os.File
}

// DefaultDataDir returns the owner's data directory. Under sudo it is outside the owner's home
// directory, where root would leave files that the owner cannot delete.
func DefaultDataDir() (string, error) {
	if owner := ownerUID(); owner != os.Geteuid() {
		return fmt.Sprint("/var/lib/gangd-dev/", owner), nil
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", fmt.Errorf("%w: choose a directory with -data-dir", err)
	}
	state := cmp.Or(os.Getenv("XDG_STATE_HOME"), filepath.Join(home, ".local/state"))
	return filepath.Join(state, "gangd/dev"), nil
}

// openDataDir locks a data directory, which it creates if the path is missing or an empty directory.
func openDataDir(path string) (*dataDir, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	data := &dataDir{path: path}
	if err := data.open(); err != nil {
		return nil, fmt.Errorf("cannot use the data directory %s: %w; choose another with -data-dir", path, err)
	}
	return data, nil
}

func (d *dataDir) open() error {
	if err := os.MkdirAll(d.path, 0o700); err != nil {
		return err
	}
	if err := d.claim(); err != nil {
		return err
	}
	lock, err := os.OpenFile(filepath.Join(d.path, dataDirMarker), os.O_RDWR|os.O_CREATE, 0o600)
	if errors.Is(err, fs.ErrPermission) {
		return errors.New("it was created with sudo")
	}
	if err != nil {
		return err
	}
	err = syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		err = errors.New("another cluster is using it, or is still stopping")
	}
	if err != nil {
		return errors.Join(err, lock.Close())
	}
	d.lock = lock
	return nil
}

// claim makes the directory private. It fails if the directory belongs to another user, or is not empty and is not a
// data directory.
func (d *dataDir) claim() error {
	info, err := os.Stat(d.path)
	if err != nil {
		return err
	}
	if uid := ownerOf(info); uid != os.Geteuid() && uid != ownerUID() {
		return fmt.Errorf("it belongs to %s", userName(uid))
	}
	entries, err := os.ReadDir(d.path)
	if err != nil {
		return err
	}
	if _, err := os.Lstat(filepath.Join(d.path, dataDirMarker)); err != nil && len(entries) > 0 {
		return errors.New("it is not empty, and gangd dev did not create it")
	}
	return os.Chmod(d.path, 0o700)
}

func (d *dataDir) close() { d.lock.Close() }

// lastWorkdir returns the target of workdirLink, or "". d may be nil.
func (d *dataDir) lastWorkdir() string {
	if d == nil {
		return ""
	}
	path, err := os.Readlink(filepath.Join(d.path, workdirLink))
	if err != nil {
		return ""
	}
	// If the workdir was deleted, another user may have created a directory with its name.
	info, err := os.Lstat(path)
	if err != nil || !info.IsDir() || ownerOf(info) != os.Geteuid() {
		return ""
	}
	return path
}

func ownerOf(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }

// linkInto creates symbolic links in a workdir, so that its agents use the directories in keptDirs.
func (d *dataDir) linkInto(workdir string) error {
	if d.lastWorkdir() != workdir {
		link := filepath.Join(d.path, workdirLink)
		if err := errors.Join(os.RemoveAll(link), os.Symlink(workdir, link)); err != nil {
			return err
		}
	}
	for name, workdirPath := range keptDirs {
		target := filepath.Join(d.path, name)
		link := filepath.Join(workdir, workdirPath)
		err := errors.Join(os.MkdirAll(target, 0o700), os.MkdirAll(filepath.Dir(link), 0o711), os.Symlink(target, link))
		if err != nil {
			return err
		}
	}
	// If the directory is inside a project, this keeps git and gangd run from including the cluster's secrets.
	if err := os.WriteFile(filepath.Join(d.path, ".gitignore"), []byte("*\n"), 0o600); err != nil {
		return err
	}
	// Newer versions of Consul use this file to refuse to start after a week offline.
	return os.RemoveAll(filepath.Join(d.path, "consul", "server_metadata.json"))
}

// replaceNodes removes from Nomad what ran in an earlier workdir: the nodes' allocations and the classifier's job.
// The new nodes get the IDs of the old ones, under which gangd has recorded their checks and maintenance.
func (w *workdir) replaceNodes(ctx context.Context, nomad *nomadapi.Client) error {
	query := new(nomadapi.QueryOptions).WithContext(ctx)
	nodes, _, err := nomad.Nodes().List(query)
	if err != nil || len(nodes) == 0 {
		return err
	}
	for _, node := range nodes {
		if _, _, err := nomad.Nodes().Purge(node.ID, query); err != nil {
			return err
		}
		if err := w.setNodeID(node.Name, node.ID); err != nil {
			return err
		}
	}
	_, _, err = nomad.Jobs().Deregister(classifierJob, true, new(nomadapi.WriteOptions).WithContext(ctx))
	return err
}

// setNodeID writes the file from which a Nomad client takes its ID.
func (w *workdir) setNodeID(name, id string) error {
	state := filepath.Join(w.path, name, "data", "client")
	return errors.Join(os.MkdirAll(state, 0o700), os.WriteFile(filepath.Join(state, "client-id"), []byte(id), 0o600))
}
