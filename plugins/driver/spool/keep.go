package spool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/lane"
	"github.com/gangd/gangd/plugins/driver/localsave"
)

// scanTimeout limits how long the search for a directory's new files delays its lane. The uploader searches again.
const scanTimeout = 200 * time.Millisecond

// Outcome describes how a run has ended.
type Outcome struct {
	Succeeded bool `json:"succeeded,omitempty"`
	// Restarts is true if the gang is known to continue from its checkpoint, so that the checkpoint's files need not
	// be stored again.
	Restarts bool `json:"restarts,omitempty"`
	// Final stores the checkpoint directories as the final checkpoint. DiscardCheckpoint leaves them
	// in the lane. With neither, their new files are stored like output.
	Final             *checkpoint.PartPlan `json:"final,omitempty"`
	DiscardCheckpoint bool                 `json:"-"`
	// Saved lists the files of the run's local save, which need not be stored again either.
	Saved []localsave.File `json:"saved,omitempty"`
	// Unmoved is the reason why some of the run's files have stayed in the lane, or empty.
	Unmoved string `json:"unmoved,omitempty"`
}

// Kept reports what the node has to upload for a run.
type Kept struct{ Files, FinalPart bool }

// KeepUnfinished calls ResolveLinks and Keep for a run that has not succeeded.
func KeepUnfinished(alloc allocdir.Dir, laneDir lane.Dir, restarts bool) (Kept, error) {
	linksErr := ResolveLinks(alloc)
	kept, err := Keep(alloc, laneDir, Outcome{Restarts: restarts})
	return kept, errors.Join(err, linksErr)
}

// Keep moves the files of the registered run, if any, to the spool. It must be called after ResolveLinks, and needs
// no free disk space. Files that it cannot move make the delivery incomplete.
func Keep(alloc allocdir.Dir, laneDir lane.Dir, outcome Outcome) (Kept, error) {
	current := alloc.CurrentRun()
	r, err := readRun(current)
	if alloc == "" || errors.Is(err, fs.ErrNotExist) {
		return Kept{}, nil
	} else if err != nil {
		return Kept{}, err
	}

	_ = os.Remove(filepath.Join(current, reserveFile)) // an earlier call may have done so
	outcome.Restarts = !outcome.Succeeded && (outcome.Restarts || r.Retried)
	if outcome.Succeeded {
		for _, dir := range copiesOf(spoolPath(alloc), r.Gang) {
			discard(dir)
		}
	} else {
		_ = keepStored(alloc, r) // a restore can download the files instead
		outcome.Saved, err = keepSave(alloc, laneDir, r)
	}
	kept, keepErr := keepFiles(alloc, laneDir, r, outcome)
	return kept, errors.Join(keepErr, err)
}

// keepFiles moves the run's directories that have new files to the spool.
func keepFiles(alloc allocdir.Dir, laneDir lane.Dir, r run, outcome Outcome) (Kept, error) {
	current := alloc.CurrentRun()
	moved := false
	for i, d := range r.Dirs {
		isCheckpoint := d.Kind == taskdir.KindCheckpoint
		to := filepath.Join(current, strconv.Itoa(i))
		switch _, err := os.Lstat(to); {
		case !d.Delivered() || isCheckpoint && outcome.DiscardCheckpoint:
		case isCheckpoint && outcome.Final != nil || !hasNoOutput(d):
			if err := move(d, to); err != nil {
				outcome.recordUnmoved(d, err)
			}
			moved = true
		case err == nil: // already moved: the keeper was killed during an earlier call
			moved = true
		}
	}
	if !moved && outcome.Final == nil {
		return Kept{}, Unregister(alloc)
	}

	// Without the outcome, as on a full disk, the checkpoint directories are stored like output.
	outcomePath := filepath.Join(current, outcomeFile)
	if os.WriteFile(outcomePath, gang.Encode(outcome), 0o600) != nil {
		outcome.Final = nil
		_ = os.Remove(outcomePath) // the uploader ignores a truncated outcome
	}
	spool, err := ensureSpool(alloc, laneDir)
	if err := errors.Join(err, alloc.MoveOut(current, entryPath(spool, laneDir))); err != nil {
		return Kept{}, err
	}
	return Kept{Files: true, FinalPart: outcome.Final != nil}, nil
}

func (o *Outcome) recordUnmoved(d taskdir.OutputDir, err error) {
	first, _, _ := strings.Cut(err.Error(), "\n")
	o.Unmoved = cmp.Or(o.Unmoved, fmt.Sprintf("files could not be taken from the lane: %.300s", first))
	if d.Kind == taskdir.KindCheckpoint {
		o.Final = nil
	}
}

// hasNoOutput reports whether a directory is known to have no output.
func hasNoOutput(d taskdir.OutputDir) bool {
	ctx, cancel := context.WithTimeout(context.Background(), scanTimeout)
	defer cancel()
	files := taskdir.ListOutput(ctx, []taskdir.OutputDir{d}, nil)
	defer files.Close()
	return files.Empty()
}

func move(d taskdir.OutputDir, to string) error {
	if d.Kind == taskdir.KindLane || d.Name == "." {
		return moveAdditions(d, to)
	}
	return ignoreDeleted(moveEntry(d, ".", to))
}

// ignoreDeleted returns nil if err only means that the program has deleted the entry.
func ignoreDeleted(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// moveAdditions moves the entries that a program has added to a directory that must stay in place.
func moveAdditions(d taskdir.OutputDir, to string) error {
	root, err := taskdir.Open(d.Base, d.Name)
	if err != nil {
		return ignoreDeleted(err)
	}
	defer root.Close()

	var errs []error
	err = dirtar.Walk(root, func(name string, entry fs.DirEntry) (bool, error) {
		if d.Baseline.Omits(root, name) {
			return false, nil
		}
		if d.Baseline.Has(name) && entry.IsDir() {
			return true, nil
		}
		if err := makeParents(to, name); err != nil {
			errs = append(errs, err)
			return false, nil
		}
		errs = append(errs, ignoreDeleted(moveEntry(d, name, filepath.Join(to, name))))
		return false, nil
	})
	return errors.Join(append(errs, ignoreDeleted(err))...)
}

// makeParents creates the directories above base/name. They are accessible to all users, because the upload omits any
// directory that is private to root. That is safe, because the spool around them is private.
func makeParents(base, name string) error {
	if err := os.MkdirAll(filepath.Join(base, filepath.Dir(name)), 0o700); err != nil {
		return err
	}
	for dir := filepath.Dir(name); dir != "."; dir = filepath.Dir(dir) {
		if err := os.Chmod(filepath.Join(base, dir), 0o777); err != nil {
			return err
		}
	}
	return nil
}

// moveEntry moves one entry of a directory, without following symbolic links.
func moveEntry(d taskdir.OutputDir, name, to string) error {
	name = filepath.Join(d.Name, name)
	parent, err := allocdir.Open(d.Base, filepath.Dir(name))
	if err != nil {
		return err
	}
	defer parent.Close()
	parentFD := int(parent.Fd())
	base := filepath.Base(name)
	err = unix.Renameat(parentFD, base, unix.AT_FDCWD, to)
	if errors.Is(err, unix.EACCES) && os.Geteuid() != 0 { // only root can move a read-only directory, or move an entry out of one
		_ = parent.Chmod(0o700)
		_ = unix.Fchmodat(parentFD, base, 0o700, 0)
		err = unix.Renameat(parentFD, base, unix.AT_FDCWD, to)
	}
	return os.NewSyscallError("move "+name, err)
}
