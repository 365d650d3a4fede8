package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/gang"
)

// worldWritableDir creates a directory like /var/crash, and returns its path.
func (l *lab) worldWritableDir(parent string, below ...string) string {
	top, err := os.MkdirTemp(parent, "gangd-test-")
	l.must(err)
	l.t.Cleanup(func() { os.RemoveAll(top) })
	l.must(os.Chmod(top, 0o755))
	dir := filepath.Join(top, filepath.Join(below...))
	l.must(os.MkdirAll(dir, 0o755))
	l.must(os.Chmod(dir, fs.ModeSticky|0o777))
	return dir
}

func TestRunAs_LockFilesEndWithTheGang(t *testing.T) {
	l := newLab(t)
	l.startReusableLane("")
	file := fmt.Sprint("/run/lock/gangd-test-", os.Getpid())
	t.Cleanup(func() { os.Remove(file) })
	for number := range 2 {
		if !l.runScript(number, "test ! -e "+file+"; flock "+file+" true; test -e "+file) {
			t.Fatal("the lane cannot be reused")
		}
	}
	if _, err := os.Stat(file); err == nil {
		t.Errorf("%s is on the host", file)
	}
}

func TestRunAs_WritesToNoSystemDirectoryOfTheHost(t *testing.T) {
	for name, o := range map[string]gang.Overrides{
		"gang file": {},
		"raw_exec":  {Jobspec: &gang.Jobspec{}},
		"exec":      {Jobspec: &gang.Jobspec{Chroot: true}},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t)
			c, _ := l.volumeTask(runAsTenant)
			l.worldWritableDir("/dev")
			l.worldWritableDir("/run")
			l.worldWritableDir("/var", "spool", "queue")
			crashes := l.worldWritableDir("/var")
			l.must(os.WriteFile(filepath.Join(crashes, "report"), nil, 0o644))
			mounted := filepath.Join(crashes, "mounted") // simulates an NFS mount; the search for writable directories enters neither
			l.must(os.Mkdir(mounted, 0o755))
			l.must(unix.Mount("tmpfs", mounted, "tmpfs", 0, "mode=777"))
			t.Cleanup(func() { l.must(unix.Unmount(mounted, unix.MNT_DETACH)) })
			scratch := l.worldWritableDir("/mnt")
			began := time.Now()

			o.Command = gang.VolumePath("data") + "/wait"
			l.runFor(c, l.volumeRun(o))
			l.awaitOutput(c.ID, "waiting", 2)
			l.requireInLane(c, "test -r "+crashes+"/report", "touch "+scratch+"/result", "touch "+mounted+"/result", "touch "+gang.VolumePath("data")+"/result")

			// The manual promises this only down to the third level. Directories that other tests create meanwhile are ignored.
			const walk = `find /dev /run /tmp /var -maxdepth 3 -type d -writable -prune -printf '%D %i %p\n' 2>/dev/null`
			writable := l.execInLane(c, walk)
			if !strings.Contains(writable, " /run/lock") {
				t.Errorf("/run/lock is not among the writable directories:\n%s", writable)
			}
			for line := range strings.Lines(writable) {
				var device, inode uint64
				var path string
				_, err := fmt.Sscan(line, &device, &inode, &path)
				l.must(err)
				var host unix.Stat_t
				ofHost := unix.Stat(path, &host) == nil && host.Dev == device && host.Ino == inode
				if ofHost && time.Unix(host.Ctim.Unix()).Before(began) && path != mounted && !strings.HasPrefix(path, c.AllocDir) {
					t.Errorf("the job can write to the host's %s", path)
				}
			}
		})
	}
}
