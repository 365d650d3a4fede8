package allocdir

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// withGuard runs a test on a guarded allocation. Mounts are shared under systemd, and private otherwise.
func withGuard(t *testing.T, test func(t *testing.T, d Dir)) {
	for name, propagation := range map[string]uintptr{"shared": unix.MS_SHARED, "private": unix.MS_PRIVATE} {
		t.Run(name, func(t *testing.T) {
			top := t.TempDir()
			require(t, unix.Mount("tmpfs", top, "tmpfs", 0, ""))
			t.Cleanup(func() { require(t, unix.Unmount(top, unix.MNT_DETACH)) })
			d := Dir(filepath.Join(top, "allocation"))
			require(t, unix.Mount("", top, "", propagation, ""), os.MkdirAll(d.Logs(), 0o777), os.MkdirAll(d.join("task/secrets"), 0o777),
				unix.Mount("tmpfs", d.join("task/secrets"), "tmpfs", 0, ""), CheckGuard(), d.Guard("task"), d.Guard("task"), RecoverGuards(top))
			test(t, d)
		})
	}
}

func require(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// collectGarbage imitates Nomad's garbage collection.
func collectGarbage(d Dir) error {
	_ = unix.Unmount(d.join("task/secrets"), 0)
	return os.RemoveAll(string(d))
}

func TestPurge_LeavesNoLinkOrMount(t *testing.T) {
	for _, name := range []string{"alloc/logs", "alloc/logs/task.stdout.1", "alloc/data", "task/private", "task/secrets/nomad_token"} {
		withGuard(t, func(t *testing.T, d Dir) {
			link := d.join(name)
			require(t, os.RemoveAll(link), os.Symlink(t.TempDir(), link))
			if _, err := os.Stat(link); !errors.Is(err, unix.ELOOP) {
				t.Errorf("following %s: got %v, want ELOOP", name, err)
			}
			require(t, d.Purge("task"))
			if _, err := os.Lstat(link); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("%s remains: %v", name, err)
			}
			require(t, os.RemoveAll(string(d)))
		})
	}
}

func TestGuard_EarlyGarbageCollectionLeaksNothing(t *testing.T) {
	for _, finish := range []func(Dir) error{
		func(d Dir) error { return d.Purge("task") },
		func(d Dir) error { return RecoverGuards(filepath.Dir(string(d))) },
	} {
		withGuard(t, func(t *testing.T, d Dir) {
			_ = collectGarbage(d) // fails on the mount points
			require(t, finish(d))
			mounts, err := mountinfo.GetMounts(mountinfo.PrefixFilter(string(d)))
			require(t, err)
			if _, err := os.Lstat(string(d)); len(mounts) > 0 || !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("%d mounts remain, and lstat returns %v", len(mounts), err)
			}
		})
	}
}

func TestPurge_FindsARenamedMountPoint(t *testing.T) {
	withGuard(t, func(t *testing.T, d Dir) {
		const rename = `ln -s / $0/task/secrets/logs; umount -l $0; cd $0/task; umount secrets; mv secrets alloc`
		require(t, exec.Command("unshare", "--mount", "sh", "-ec", rename, string(d)).Run(), d.Purge("task"))
		require(t, os.Remove(d.join("task/alloc")))
	})
}
