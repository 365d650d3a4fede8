// Package spool keeps data on the node until the blob store or the leader has it: the files that programs wrote,
// their local saves, their exit statuses, and the unsent logs of closed lanes.
//
// When a run ends, for any reason, its files are renamed out of the allocation. That takes the same time for any
// size, so the lane frees its GPUs immediately. The driver plugin uploads the files.
package spool

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/lane"
)

const (
	// spoolName is the spool's directory. It is next to the allocations, so it is on their file system, but Nomad's
	// garbage collection does not touch it.
	spoolName = ".gangd-partial-output"
	// symlinkName is a symbolic link in state_dir, by which a restarted driver plugin finds the spool.
	symlinkName = "partial-output"
	// runFile is the file that describes a run. The run's output directories are beside it, named by their index.
	runFile = "run.json"
	// outcomeFile holds a run's Outcome. flushedFile exists once the run's files are flushed to disk.
	outcomeFile, flushedFile = "outcome", "flushed"
	// reserveFile reserves disk space during a run, for the directories and the outcome that Keep creates.
	reserveFile  = "reserve"
	reserveBytes = 256 << 10
)

// run describes a run whose files are spooled. It is stored in runFile.
type run struct {
	Gang    gang.ID             `json:"gang"`
	Attempt int                 `json:"attempt"`
	Member  int                 `json:"member"`
	BlobURL string              `json:"blob_url"`
	Dirs    []taskdir.OutputDir `json:"dirs"`
	// BootID is the host's boot ID when the run started.
	BootID string `json:"boot_id,omitempty"`
	// Retried is true if the gang continues from its checkpoint after a failure of its program.
	Retried bool `json:"retried,omitempty"`
}

func readRun(dir string) (r run, err error) {
	content, err := os.ReadFile(filepath.Join(dir, runFile))
	if err == nil {
		err = json.Unmarshal(content, &r)
	}
	return r, err
}

// Register describes a run before it starts, so that Keep also works after its keeper was killed or the disk has filled up.
func Register(alloc allocdir.Dir, laneDir lane.Dir, r *linkpb.Run, dirs []taskdir.OutputDir) error {
	if err := Unregister(alloc); err != nil || alloc == "" {
		return err
	}
	content := gang.Encode(run{
		Gang: gang.ID(r.GetGang()), Attempt: int(r.GetAttempt()), Member: int(r.GetMember()), BlobURL: r.GetBlobUrl(),
		Dirs: dirs, BootID: link.BootID(), Retried: r.GetResumes() && !r.GetCheckpointsArePartialOutput(),
	})
	_, err := ensureSpool(alloc, laneDir)
	if err := cmp.Or(err, os.MkdirAll(alloc.CurrentRun(), 0o700)); err != nil {
		return err
	}
	defer reserveSpace(alloc.CurrentRun())
	return os.WriteFile(filepath.Join(alloc.CurrentRun(), runFile), content, 0o600)
}

// reserveSpace creates the reserve file. It does nothing if the file system is short of space, or cannot reserve any.
func reserveSpace(dir string) {
	if f, err := os.Create(filepath.Join(dir, reserveFile)); err == nil {
		_ = unix.Fallocate(int(f.Fd()), 0, 0, reserveBytes)
		f.Close()
	}
}

// Unregister undoes Register for a run whose output need not be kept.
func Unregister(alloc allocdir.Dir) error {
	if alloc == "" {
		return nil
	}
	return allocdir.RemoveAll(filepath.Split(alloc.CurrentRun()))
}

// Dir returns the path of a symbolic link to the spool. The link does not exist before the first run.
func Dir(stateDir string) string { return filepath.Join(stateDir, symlinkName) }

// ensureSpool creates the spool and the symbolic link to it, and returns the spool's path.
func ensureSpool(alloc allocdir.Dir, laneDir lane.Dir) (string, error) {
	spool := spoolPath(alloc)
	return spool, cmp.Or(os.MkdirAll(spool, 0o700), makeLink(filepath.Dir(string(laneDir)), spool))
}

// spoolPath returns the spool that is next to an allocation directory.
func spoolPath(alloc allocdir.Dir) string {
	return filepath.Join(filepath.Dir(string(alloc)), spoolName)
}

func makeLink(from, spool string) error {
	if target, _ := os.Readlink(Dir(from)); target == spool {
		return nil
	}
	next := Dir(from) + rand.Text()
	return cmp.Or(os.MkdirAll(from, 0o711), os.Symlink(spool, next), os.Rename(next, Dir(from)))
}

// RecordLocation records the location of the spool in a directory that, unlike state_dir, survives a reboot.
func RecordLocation(durableDir string, alloc allocdir.Dir) error {
	return makeLink(durableDir, spoolPath(alloc))
}

// AllocDir returns Nomad's alloc_dir as RecordLocation has recorded it, or "".
func AllocDir(durableDir string) string {
	spool, _ := os.Readlink(Dir(durableDir))
	if filepath.Base(spool) != spoolName {
		return ""
	}
	return filepath.Dir(spool)
}

// Recover restores the link that a reboot has removed from state_dir.
func Recover(durableDir, stateDir string) error {
	allocDir := AllocDir(durableDir)
	if _, err := os.Lstat(Dir(stateDir)); err == nil || allocDir == "" {
		return nil
	}
	return makeLink(stateDir, filepath.Join(allocDir, spoolName))
}

func entryPath(spool string, laneDir lane.Dir) string {
	return filepath.Join(spool, fmt.Sprintf("%d-%s", time.Now().UnixNano(), laneDir.Name()))
}
