package checkpoints

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

const claimSuffix = ".lock"

// errOtherGang means that another gang uses a named path. That can happen when two gangs resume from the same checkpoint.
var errOtherGang = errors.New("another gang uses the path")

// claim is the exclusive right to a named path on this machine. (stable_path.go defines named paths.) It is a lock on
// the file PATH.lock, which also records the holder. The record survives a killed keeper, and then identifies the
// owner of the directory at the path.
type claim struct {
	path string
	file *os.File
}

// holder is the record in a claim's file.
type holder struct {
	Gang string `json:"gang"`
	// Home is the original location of the directory at the path. It is zero if that directory holds only a link.
	Home home `json:"home,omitzero"`
}

func readHolder(path string) holder {
	var h holder
	content, _ := os.ReadFile(path + claimSuffix) // a missing or incomplete record yields the zero holder
	_ = json.Unmarshal(content, &h)
	return h
}

// claimedPaths lists the named paths in dir that have a claim's file.
func claimedPaths(dir string) (paths []string) {
	entries, _ := os.ReadDir(dir) // the directory is missing unless a path was claimed
	for _, entry := range entries {
		if name, isClaim := strings.CutSuffix(entry.Name(), claimSuffix); isClaim {
			paths = append(paths, filepath.Join(dir, name))
		}
	}
	return paths
}

// claimedBy returns the named path in dir to which the directory at the given original location was moved, or "".
func claimedBy(dir string, from home) string {
	for _, path := range claimedPaths(dir) {
		if readHolder(path).Home == from {
			return path
		}
	}
	return ""
}

// releaseAbandoned releases a claim that no keeper holds, unless another task still needs its directory.
func releaseAbandoned(path, taskDir string) error {
	file, err := os.OpenFile(path+claimSuffix, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	c := &claim{path: path, file: file}
	if !c.lock() {
		return file.Close()
	}
	from := readHolder(path).Home
	if _, err := os.Lstat(filepath.Join(from.Task, from.Run)); err == nil && from.Task != taskDir {
		return file.Close()
	}
	return c.release()
}

// takeClaim claims a path for h, and vacates it. If the path is in use, the error wraps errLocked or errOtherGang.
func takeClaim(path string, h holder) (*claim, error) {
	file, err := os.OpenFile(path+claimSuffix, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	c := &claim{path: path, file: file}
	if err := c.take(h); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return c, nil
}

func (c *claim) take(h holder) error {
	if !c.lock() {
		if other := readHolder(c.path).Gang; other != "" && other != h.Gang {
			return errOtherGang
		}
		return fmt.Errorf("%w, %s", errLocked, c.file.Name())
	}
	if err := c.vacate(); err != nil {
		return err
	}
	if err := c.file.Truncate(0); err != nil {
		return err
	}
	return json.NewEncoder(c.file).Encode(h)
}

// lock tries to lock the claim's file, and reports whether it succeeded. It also fails if the previous holder has
// deleted the file since it was opened.
func (c *claim) lock() bool {
	if errors.Is(syscall.Flock(int(c.file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK) {
		return false
	}
	opened, openedErr := c.file.Stat()
	named, namedErr := os.Stat(c.file.Name())
	return openedErr == nil && namedErr == nil && os.SameFile(opened, named)
}

func (c *claim) vacate() error {
	if from := readHolder(c.path).Home; from != (home{}) {
		return from.moveBack(c.path)
	}
	return os.RemoveAll(c.path)
}

func (c *claim) release() error {
	defer c.file.Close()
	if err := c.vacate(); err != nil {
		return err
	}
	return os.Remove(c.file.Name())
}
