package spool

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/localsave"
)

// A node keeps copies of the checkpoints of the gangs that last ran on it, so that they resume without a
// download. The blob store has them too, so they may be deleted at any time.

const (
	// copiesDir is a directory in the spool, with a localsave.Set for each member and suffix.
	copiesDir = ".copies"
	// savedSuffix marks a local save, and storedSuffix the files that the store already had when the attempt ended.
	savedSuffix, storedSuffix = ".saved", ".stored"
	// discardedPrefix marks a set that awaits its deletion, which can take long.
	discardedPrefix = ".discarded-"

	copyLifetime = 24 * time.Hour
	// copiesFreeShare is the fraction of the disk that must be free. Nomad starts to garbage-collect allocations at
	// the same level.
	copiesFreeShare = 0.2
)

func setName(r run, suffix string) string { return fmt.Sprintf("%s.%d%s", r.Gang, r.Member, suffix) }

// keepStored moves the registered run's stored checkpoint files, if any, to the node's copies.
func keepStored(alloc allocdir.Dir, r run) error {
	if !localsave.Exists(alloc.StoredFiles()) {
		return nil
	}
	return addCopy(spoolPath(alloc), setName(r, storedSuffix), func(to string) error { return alloc.MoveOut(alloc.StoredFiles(), to) })
}

// addCopy replaces the set of the given name. It calls move to put the new set in place.
func addCopy(spool, name string, move func(to string) error) error {
	path := filepath.Join(spool, copiesDir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	discard(path)
	return move(path)
}

// discard marks a copy, if it exists, for deletion by the Uploader.
func discard(path string) {
	_ = os.Rename(path, filepath.Join(filepath.Dir(path), discardedPrefix+rand.Text()))
}

// CheckpointCopies gives a lane access to the checkpoint files on its node.
type CheckpointCopies struct{ Alloc allocdir.Dir }

// Take returns the files that the node has of a gang's checkpoints, for one member. It discards the copies among
// them, so that no two programs get the same file. The attempt that restores them leaves new copies when it ends.
func (c CheckpointCopies) Take(id gang.ID, member int) *localsave.Sources {
	spool := spoolPath(c.Alloc)
	lock, err := os.Open(spool)
	if err != nil { // the spool does not exist before the first run
		return new(localsave.Sources)
	}
	defer lock.Close()
	if unix.Flock(int(lock.Fd()), unix.LOCK_EX) != nil {
		return new(localsave.Sources)
	}

	memberRun := run{Gang: id, Member: member}
	var saves []string
	entries, _ := os.ReadDir(spool)
	for _, entry := range entries {
		if _, name, _ := strings.Cut(entryName(entry.Name()), "-"); name == setName(memberRun, savedSuffix) {
			saves = append(saves, filepath.Join(spool, entry.Name()))
		}
	}
	// An upload may end at any moment, and its set then moves to the first of these paths.
	copies := []string{filepath.Join(spool, copiesDir, setName(memberRun, savedSuffix)), filepath.Join(spool, copiesDir, setName(memberRun, storedSuffix))}
	if saves == nil && !slices.ContainsFunc(copies, localsave.Exists) {
		copies = copiesOf(spool, id) // this member has no copies, but another member of the gang may have run here
	}
	if saves == nil && copies == nil {
		return new(localsave.Sources)
	}
	sources := localsave.Gather(c.Alloc, append(saves, copies...))
	for _, dir := range copies {
		discard(dir)
	}
	return sources
}

func copiesOf(spool string, id gang.ID) (dirs []string) {
	entries, _ := os.ReadDir(filepath.Join(spool, copiesDir)) // the directory does not exist before the first copy
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), string(id)+".") {
			dirs = append(dirs, filepath.Join(spool, copiesDir, entry.Name()))
		}
	}
	return dirs
}

// Drop immediately deletes the copies of all gangs, to free disk space. Anything that it fails to delete is trimmed later.
func (c CheckpointCopies) Drop() { _ = allocdir.RemoveAll(spoolPath(c.Alloc), copiesDir) }

// DropCopies is like CheckpointCopies.Drop, for the driver plugin.
func DropCopies(stateDir string) {
	if spool, err := os.Readlink(Dir(stateDir)); err == nil {
		_ = allocdir.RemoveAll(spool, copiesDir)
	}
}

// trimCopies trims a node's copies until ctx ends.
func trimCopies(ctx context.Context, stateDir string) {
	var trimmer copyTrimmer
	for retry.Sleep(ctx, pollInterval) == nil {
		if spool, err := os.Readlink(Dir(stateDir)); err == nil {
			trimmer.trim(spool, time.Now())
		}
	}
}

// copyTrimmer deletes the copies that are discarded or old, and the oldest others while space is short.
type copyTrimmer struct {
	// bytes caches the sizes of the sets, by their directory's name and modification time.
	bytes map[copyKey]int64
}

type copyKey struct {
	name string
	// modifiedAt is in Unix nanoseconds.
	modifiedAt int64
}

func (t *copyTrimmer) trim(spool string, now time.Time) {
	dir := filepath.Join(spool, copiesDir)
	entries, _ := os.ReadDir(dir) // the directory does not exist before the first copy
	var copies []copyKey
	for _, entry := range entries {
		info, err := entry.Info()
		if err != nil || strings.HasPrefix(entry.Name(), discardedPrefix) || now.Sub(info.ModTime()) > copyLifetime {
			_ = allocdir.RemoveAll(dir, entry.Name()) // the next call tries again
			continue
		}
		copies = append(copies, copyKey{entry.Name(), info.ModTime().UnixNano()})
	}
	slices.SortFunc(copies, func(a, b copyKey) int { return cmp.Compare(a.modifiedAt, b.modifiedAt) })

	sizes := make(map[copyKey]int64)
	for _, c := range copies {
		sizes[c] = t.size(dir, c)
		if !hasSpace(dir, sizes[c]) {
			_ = allocdir.RemoveAll(dir, c.name)
		}
	}
	t.bytes = sizes
}

func (t *copyTrimmer) size(dir string, c copyKey) int64 {
	if bytes, known := t.bytes[c]; known {
		return bytes
	}
	set, err := localsave.Open(filepath.Join(dir, c.name))
	if err != nil {
		return 0
	}
	return set.Bytes()
}

// hasSpace reports whether a disk has copiesFreeShare free, as df counts it, and space for another save of the given size.
func hasSpace(dir string, saveBytes int64) bool {
	var disk unix.Statfs_t
	if unix.Statfs(dir, &disk) != nil {
		return true
	}
	usable := disk.Blocks - disk.Bfree + disk.Bavail
	return float64(disk.Bavail) >= copiesFreeShare*float64(usable) && int64(disk.Bavail)*disk.Frsize >= saveBytes
}
