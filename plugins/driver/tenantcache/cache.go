package tenantcache

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/process"
)

// These are the directories of a view.
const (
	CacheDir   = "cache"
	PrivateDir = "private"
	scratchDir = "scratch"
)

const (
	currentFile, usageFile = "current", "usage"
	forgivenFile           = "forgiven"
	leasesDir, viewDir     = "leases", "view"
	// discardFile is the file in CacheDir with which a tenant or an operator asks for a new cache.
	discardFile = ".discard"
	// maxCheckedEntries limits the entries of CacheDir whose owner is checked when a gang starts.
	maxCheckedEntries = 256
)

// cache is the directory of one cache. Tenants can change only what is inside CacheDir and their leases' directories.
type cache string

func (c cache) join(names ...string) string { return filepath.Join(string(c), filepath.Join(names...)) }

// create creates an empty cache for a user, which is nil for this process's own.
func (c cache) create(user *process.Credential) error {
	return errors.Join(
		makeDir(string(c), 0o700, nil),
		makeDir(c.join(leasesDir), 0o700, nil),
		makeDir(c.join(viewDir), 0o755, nil),
		makeDir(c.join(viewDir, PrivateDir), 0o755, nil),
		makeDir(c.join(viewDir, scratchDir), 0o711, nil),
		makeDir(c.join(viewDir, CacheDir), openMode, user),
		os.WriteFile(c.join(currentFile), []byte(link.BootID()), 0o600),
	)
}

// openMode lets all users of a container write to a directory. The store keeps the host's other users out.
const openMode = 0o777

// makeDir creates a directory with exactly the given mode. If owner is nil, it belongs to this process's user.
func makeDir(path string, mode fs.FileMode, owner *process.Credential) error {
	if err := os.Mkdir(path, 0o700); err != nil {
		return err
	}
	if owner != nil {
		if err := os.Chown(path, owner.UID, owner.GID); err != nil {
			return err
		}
	}
	return os.Chmod(path, mode)
}

// isCurrent reports whether new gangs may use the cache. A cache does not outlast the host's boot: tools do not flush
// their files, so a power loss can leave truncated ones that they would trust.
func (c cache) isCurrent() bool {
	boot, err := os.ReadFile(c.join(currentFile))
	if err != nil || string(boot) != link.BootID() {
		return false
	}
	_, err = os.Lstat(c.join(viewDir, CacheDir, discardFile))
	return errors.Is(err, fs.ErrNotExist)
}

// retire keeps new gangs from using the cache. It needs no free disk space.
func (c cache) retire() error { return ignoreMissing(os.Remove(c.join(currentFile))) }

// isUsableBy reports whether the cache has all its parts, and its top directories belong to a user. One that another
// user of a container has created would be read-only for the tenant's other gangs.
func (c cache) isUsableBy(uid int) bool {
	for _, part := range []string{c.join(leasesDir), c.join(viewDir, PrivateDir), c.join(viewDir, scratchDir)} {
		if _, err := os.Stat(part); err != nil {
			return false
		}
	}
	top, err := allocdir.Open(c.join(viewDir), CacheDir)
	if err != nil {
		return false
	}
	defer top.Close()
	entries, _ := top.Readdir(maxCheckedEntries) // an empty directory yields io.EOF
	for _, entry := range entries {
		if entry.IsDir() && int(entry.Sys().(*syscall.Stat_t).Uid) != uid {
			return false
		}
	}
	return top.Chmod(openMode) == nil
}

func (c cache) markUsed() {
	_ = os.Chtimes(c.join(currentFile), time.Time{}, time.Now()) // a retired cache has no such file
}

func (c cache) lastUse() time.Time { return modTime(c.join(currentFile)) }

// isMeasured reports whether the cache was measured after its last known use.
func (c cache) isMeasured() bool { return modTime(c.join(usageFile)).After(c.lastUse()) }

// modTime returns the zero time for a missing file.
func modTime(path string) time.Time {
	info, err := os.Stat(path)
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

// recordedSize returns the size at the last measurement, or zero.
func (c cache) recordedSize() (size allocdir.Space) {
	content, _ := os.ReadFile(c.join(usageFile))
	_ = json.Unmarshal(content, &size)
	return size
}

// measure walks the cache, and records its size as of the walk's start.
func (c cache) measure(ctx context.Context) error {
	began := time.Now()
	size := allocdir.Measure(ctx, string(c), nil)
	if err := ctx.Err(); err != nil {
		return err
	}
	if modTime(c.join(forgivenFile)).Before(began) {
		c.forgivenSize(size) // later growth counts again
	}
	draft := c.join(usageFile + ".new")
	if err := errors.Join(os.WriteFile(draft, gang.Encode(size), 0o600), os.Chtimes(draft, began, began)); err != nil {
		return err
	}
	return os.Rename(draft, c.join(usageFile))
}

// removeTree deletes base/name, and follows no symbolic link.
func removeTree(base, name string) error {
	err := allocdir.RemoveAll(base, name)
	if !errors.Is(err, fs.ErrPermission) || os.Geteuid() == 0 {
		return err
	}
	// Only root can empty a read-only directory, such as those of Bazel's cache.
	_ = filepath.WalkDir(filepath.Join(base, name), func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() {
			_ = os.Chmod(path, 0o700)
		}
		return nil
	})
	return allocdir.RemoveAll(base, name)
}
