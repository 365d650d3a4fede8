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

// Deferred returns the directories whose upload has failed, the oldest first.
func Deferred(stateDir string) (dirs []string) {
	spool, _ := os.Readlink(Dir(stateDir))
	entries, _ := os.ReadDir(spool) // the spool does not exist before the first run
	for _, entry := range entries {
		if strings.HasSuffix(entry.Name(), deferredSuffix) {
			dirs = append(dirs, filepath.Join(spool, entry.Name()))
		}
	}
	return dirs
}

// Pending reports whether any run awaits its first upload.
func Pending(stateDir string) bool {
	runs, _ := fs.Glob(os.DirFS(stateDir), filepath.Join(linkName, "*", "*.json")) // the pattern is valid
	runs = slices.DeleteFunc(runs, func(name string) bool { return strings.HasSuffix(filepath.Dir(name), deferredSuffix) })
	return len(runs) > 0 && writable(stateDir)
}

// writable reports whether the spool is writable. On a disk that has become read-only, runs cannot be deleted, and
// they must not suspend scale-in.
func writable(stateDir string) bool { return unix.Access(Dir(stateDir), unix.W_OK) == nil }

// Failing reports whether a failed upload is younger than gang.UploadRetryPeriod. Call it after Pending, so as not to
// miss an upload that fails between the two calls.
func Failing(stateDir string) bool {
	return writable(stateDir) && slices.ContainsFunc(Deferred(stateDir), func(dir string) bool {
		info, err := os.Stat(dir)
		return err == nil && time.Since(info.ModTime()) <= gang.UploadRetryPeriod
	})
}

// HasRuns reports whether the files of any run have yet to be uploaded.
func HasRuns(stateDir string) bool {
	runs, _ := fs.Glob(os.DirFS(stateDir), filepath.Join(linkName, "*", runName)) // the pattern is valid
	return len(runs) > 0 && writable(stateDir)
}
