package savedir

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"unicode/utf8"

	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/process"
)

const (
	// Base is the name of a checkpoint directory within its parent. The parent is what is
	// mounted, so that a program can remove or replace the directory itself.
	Base = "checkpoint"

	// torch.distributed.checkpoint writes a data file on every rank, and then the
	// metadata on rank 0.
	dcpData     = ".distcp"
	dcpMetadata = ".metadata"
)

// version identifies the state of a file, directory or symbolic link without reading it.
type version struct {
	file     process.FileID
	mode     fs.FileMode
	bytes    int64
	modified int64 // Unix nanoseconds
	// ctime is the inode's change time, in Unix nanoseconds. It reveals a write that preserved the size and modification time.
	ctime int64
	links uint64
}

func versionOf(info fs.FileInfo) version {
	stat := info.Sys().(*syscall.Stat_t)
	return version{
		file:     process.FileID{Device: uint64(stat.Dev), Inode: stat.Ino},
		mode:     info.Mode() & (fs.ModeType | fs.ModePerm),
		bytes:    info.Size(),
		modified: info.ModTime().UnixNano(),
		ctime:    stat.Ctim.Nano(),
		links:    uint64(stat.Nlink),
	}
}

// sameContent reports whether two versions have the same content. It ignores the effects of renaming, linking and unlinking.
func (v version) sameContent(o version) bool {
	return v.file == o.file && v.bytes == o.bytes && v.modified == o.modified
}

func (v version) same(o version) bool {
	return v.sameContent(o) && v.mode == o.mode && (v.ctime == o.ctime || v.links != o.links)
}

// listing maps the paths in a checkpoint directory to their versions.
type listing map[string]version

// list reads the checkpoint directory in parent. It omits pipes and sockets, and also lock files unless final is
// true. They mean nothing to another attempt.
func list(parent fs.FS, final bool) (listing, error) {
	files := listing{}
	err := fs.WalkDir(parent, Base, func(name string, entry fs.DirEntry, err error) error {
		switch {
		case len(files) > checkpoint.MaxEntries:
			return fmt.Errorf("it has more than %d files; delete old checkpoints", checkpoint.MaxEntries)
		case !utf8.ValidString(name):
			return fmt.Errorf("the name %q is not UTF-8; rename the file", name)
		case err == nil && name != Base && isListed(entry, final):
			var info fs.FileInfo
			info, err = entry.Info()
			if err == nil {
				files[strings.TrimPrefix(name, Base+"/")] = versionOf(info)
			}
		}
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESTALE) {
			return nil // the program has just renamed or removed it
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the checkpoint directory: %w", err)
	}
	return files, nil
}

func isListed(entry fs.DirEntry, final bool) bool {
	switch entry.Type() {
	case fs.ModeDir:
		return true
	case 0, fs.ModeSymlink:
		return final || path.Ext(entry.Name()) != ".lock"
	}
	return false
}

// logNames are the usual names of logs, and the run metadata of Lightning.
var logNames = []string{"log.txt", "metrics.csv", "metrics.jsonl", "hparams.yaml"}

// isLog reports whether a file is a log, judging by its name. A log is saved as far as it has been written, and
// neither delays a checkpoint nor causes one.
func isLog(name string) bool {
	base := path.Base(name)
	return strings.HasSuffix(base, ".log") || strings.HasSuffix(base, "_log.jsonl") || strings.Contains(base, ".tfevents.") ||
		slices.Contains(logNames, base) || strings.Contains("/"+name, "/wandb/")
}

// isPartial reports whether a path is marked as incomplete. It is never saved.
func isPartial(name string) bool {
	return strings.Contains(name+"/", ".tmp/") || strings.Contains(name+"/", ".partial/")
}

// isTemporary reports whether a name looks like a temporary file, which the program may be about to rename.
func isTemporary(name string) bool {
	return isPartial(name) || strings.HasPrefix(name, ".") && name != dcpMetadata
}

var numberPattern = regexp.MustCompile(`[0-9]+`)

// maskNumbers replaces each number in a path with 0. The result is the same for paths that differ only in step or rank numbers.
func maskNumbers(name string) string { return numberPattern.ReplaceAllString(name, "0") }

// siblingKey returns a key that is the same for siblings such as step-10 and step-20.
func siblingKey(name string) string { return path.Join(path.Dir(name), maskNumbers(path.Base(name))) }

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
