package allocdir

import (
	"errors"
	"io/fs"
	"os"
	"regexp"
	"slices"

	"golang.org/x/sys/unix"
)

var tokenName = regexp.MustCompile(`^((nomad|vault|consul|si)_token|nomad_.+\.jwt)$`)

// ProtectLogs keeps the lane's user from placing symbolic links where Nomad writes logs as root.
// It does not change volumes, which are the paths of the task's mounts.
func (d Dir) ProtectLogs(volumes []string) error {
	if slices.Contains(volumes, d.Shared()) {
		return nil
	}
	uid := os.Geteuid()
	err := errors.Join(os.Chown(d.Shared(), uid, -1), os.Chmod(d.Shared(), fs.ModeSticky|0o777))
	if slices.Contains(volumes, d.Logs()) {
		return err
	}
	return errors.Join(err, os.Lchown(d.Logs(), uid, -1), os.Chmod(d.Logs(), 0o755))
}

// Rewritten lists what Nomad changes in place, as root and through symbolic links, when its client restarts
// or renews a token. It omits api.sock and the files of templates, which Nomad replaces.
func (d Dir) Rewritten(task string) []string {
	paths := []string{d.join(sharedName, "data"), d.join(sharedName, "tmp")}
	for _, dir := range []string{"secrets", "private"} {
		entries, _ := os.ReadDir(d.join(task, dir)) // older clients create no private
		for _, entry := range entries {
			if tokenName.MatchString(entry.Name()) {
				paths = append(paths, d.join(task, dir, entry.Name()))
			}
		}
	}
	return paths
}

// ClearMountPoints moves away what ranks have left at the paths that Nomad's garbage collection unmounts,
// because it follows symbolic links. Unlike Purge, it takes no longer if they have left many files.
func (d Dir) ClearMountPoints(task string) error {
	if d == "" || task == "" {
		return nil
	}
	var errs []error
	for _, name := range []string{sharedName, "dev", "proc", "secrets", "private"} {
		if err := os.Rename(d.join(task, name), d.join(privateName, name)); !errors.Is(err, unix.EBUSY) { // EBUSY is Nomad's own mount
			errs = append(errs, ignoreMissing(err))
		}
	}
	return errors.Join(errs...)
}
