package launch

import (
	"io/fs"
	"os"
	"slices"
	"syscall"

	"github.com/gangd/gangd/internal/store/dirtar"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
)

// withholdGivenFiles keeps a job's templates and root's files out of the output, wherever the ranks move or link them.
func (d *RunDraft) withholdGivenFiles(dirs []taskdir.OutputDir) {
	withheld := slices.Concat(d.templateFiles(), d.privateFiles())
	for i := range dirs {
		dir := &dirs[i]
		if !dir.Delivered() {
			continue
		}
		if dir.Baseline == nil {
			dir.Baseline = dirtar.Baseline{}
			dir.Baseline.KeepCaches()
		}
		for _, info := range withheld {
			dir.Baseline.ExcludeFile(info)
		}
		if d.neverRoot() && !dir.Baseline.IsOverlay() { // an image's directories keep their owner
			dir.Baseline.ExcludeRoot(d.Task.User.UID)
		}
	}
}

// neverRoot reports whether the ranks can never create a file that root owns.
func (d *RunDraft) neverRoot() bool { return d.Task.User != nil && d.Lane.RanksKeepUser() }

// templateFiles returns the regular files that a job's template blocks have rendered.
func (d *RunDraft) templateFiles() []fs.FileInfo {
	var files []fs.FileInfo
	for _, name := range d.Destinations() {
		if info, err := os.Lstat(d.Task.Join(name)); err == nil && info.Mode().IsRegular() {
			files = append(files, info)
		}
	}
	return files
}

// privateFiles returns the entries of the task directory that only root may read. It returns nil if neverRoot is
// true, because all of root's files are then excluded anyway.
func (d *RunDraft) privateFiles() []fs.FileInfo {
	if d.Task.User == nil || d.neverRoot() {
		return nil
	}
	var files []fs.FileInfo
	for _, dir := range d.laneDirs() {
		root, err := taskdir.Open(dir.Base, dir.Name)
		if err != nil {
			continue // recordBaseline has already reported the error
		}
		_ = dirtar.Walk(root, func(name string, _ fs.DirEntry) (bool, error) {
			info, err := root.Lstat(name)
			if err != nil || dir.Baseline.Excludes(name) {
				return false, nil
			}
			isPrivate := info.Sys().(*syscall.Stat_t).Uid == 0 && info.Mode()&0o004 == 0
			if isPrivate {
				files = append(files, info)
			}
			return !isPrivate && !dir.Baseline.Omits(root, name), nil // a cache may be large
		})
		root.Close()
	}
	return files
}
