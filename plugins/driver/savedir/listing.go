// Package savedir turns the files that an unmodified program writes into
// checkpoints: it decides when a save is complete, which files belong to it, and
// which ranks get them back.
//
// Each rank has a directory of its own. A checkpoint is the content of all of them
// at a moment when none is changing, which is what the program would find on a
// shared file system. The leader picks that moment from the Status of every rank.
package savedir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

const (
	maxEntries = 100_000
	// torch.distributed.checkpoint writes a data file on every rank, and then the
	// metadata on rank 0.
	dcpData     = ".distcp"
	dcpMetadata = ".metadata"
)

// version identifies the content of a file or symbolic link without reading it.
type version struct {
	inode    uint64
	bytes    int64
	modified int64 // Unix nanoseconds
	link     bool
}

func versionOf(info fs.FileInfo) version {
	return version{info.Sys().(*syscall.Stat_t).Ino, info.Size(), info.ModTime().UnixNano(), info.Mode().Type() == fs.ModeSymlink}
}

// listing maps the paths in a rank's directory to their versions.
type listing map[string]version

// list reads the directory dir of root, omitting logs and locks.
func list(root *os.Root, dir string) (listing, error) {
	files, entries := listing{}, 0
	err := fs.WalkDir(root.FS(), dir, func(name string, entry fs.DirEntry, err error) error {
		if entries++; entries > maxEntries {
			return fmt.Errorf("more than %d files; delete old checkpoints", maxEntries)
		}
		if err == nil && entry.Type()&^fs.ModeSymlink == 0 && !isLogOrLock(entry.Name()) {
			var info fs.FileInfo
			if info, err = root.Lstat(name); err == nil {
				files[strings.TrimPrefix(name, dir+"/")] = versionOf(info)
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil // the program has just renamed or removed it
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the checkpoint directory: %w", err)
	}
	return files, nil
}

// changedSince returns the sorted paths that are new or differ from before.
func (l listing) changedSince(before listing) []string {
	var names []string
	for name, v := range l {
		if before[name] != v {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func isLogOrLock(base string) bool {
	return path.Ext(base) == ".log" || path.Ext(base) == ".lock" || strings.Contains(base, ".tfevents.")
}

// isTemporary reports whether a path is one that a program renames when it is complete.
func isTemporary(name string) bool {
	hidden := strings.HasPrefix(name, ".") && name != dcpMetadata
	return hidden || strings.Contains(name+"/", ".tmp/") || strings.Contains(name+"/", ".partial/")
}

var number = regexp.MustCompile(`[0-9]+`)

// pattern is the same for paths that differ only in step or rank numbers.
func pattern(name string) string { return number.ReplaceAllString(name, "0") }

// shape counts the files of a save by pattern.
type shape map[string]int

func shapeOf(names []string) shape {
	s := shape{}
	for _, name := range names {
		s[pattern(name)]++
	}
	return s
}

// withParents returns the set of the paths and the directories that contain them.
func withParents(names []string) map[string]bool {
	all := make(map[string]bool)
	for _, name := range names {
		for ; name != "." && !all[name]; name = path.Dir(name) {
			all[name] = true
		}
	}
	return all
}
