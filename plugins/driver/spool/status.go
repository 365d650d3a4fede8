package spool

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/gang"
)

// FailedDirs returns the spool's entries whose upload has failed and will be retried, the oldest first.
func FailedDirs(stateDir string) (dirs []string) {
	spool, _ := os.Readlink(Dir(stateDir))
	entries, _ := os.ReadDir(spool) // the spool does not exist before the first run
	for _, entry := range entries {
		if strings.HasSuffix(entry.Name(), deferredSuffix) {
			dirs = append(dirs, filepath.Join(spool, entry.Name()))
		}
	}
	return dirs
}

// HasPendingUploads reports whether any entry is waiting for its first upload, or is in the middle of it. Runs and
// logs both count, and each has a JSON file that describes it. Entries whose upload has failed do not count.
func HasPendingUploads(stateDir string) bool {
	runs, _ := fs.Glob(os.DirFS(stateDir), filepath.Join(symlinkName, "*", "*.json")) // the pattern is valid
	runs = slices.DeleteFunc(runs, func(name string) bool { return strings.HasSuffix(filepath.Dir(name), deferredSuffix) })
	return len(runs) > 0 && isWritable(stateDir)
}

// isWritable reports whether the spool is writable. Entries in the spool normally keep the node from being scaled in.
// On a disk that has become read-only, they can never be deleted, so they would do that forever, and are ignored
// instead.
func isWritable(stateDir string) bool { return unix.Access(Dir(stateDir), unix.W_OK) == nil }

// HasFailingUploads reports whether an unfinished upload first failed within the last gang.UploadRetryPeriod. Call it
// after HasPendingUploads, so as not to miss an upload that fails between the two calls.
func HasFailingUploads(stateDir string) bool {
	return isWritable(stateDir) && slices.ContainsFunc(FailedDirs(stateDir), func(dir string) bool {
		info, err := os.Stat(dir)
		return err == nil && time.Since(info.ModTime()) <= gang.UploadRetryPeriod
	})
}

// HasRuns reports whether the files of any run have yet to be uploaded. Unlike HasPendingUploads, it ignores logs,
// and includes runs whose upload has failed.
func HasRuns(stateDir string) bool {
	runs, _ := fs.Glob(os.DirFS(stateDir), filepath.Join(symlinkName, "*", runFile)) // the pattern is valid
	return len(runs) > 0 && isWritable(stateDir)
}
