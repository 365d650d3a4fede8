package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// fileServer is a bindfs mount that stands in for NFS. All simulated nodes see it.
type fileServer struct {
	t *testing.T
	// export holds the files, and path is where gangs find them.
	export, path string
	bindfs       *os.Process
}

// startFileServer mounts a new directory, and passes the options to bindfs.
func startFileServer(t *testing.T, options ...string) *fileServer {
	dir, err := os.MkdirTemp("/mnt", "gangd-nfs-") // not in /tmp, because each tenant has a private /tmp
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	s := &fileServer{t: t, export: filepath.Join(dir, "export"), path: filepath.Join(dir, "mount")}
	must(t, os.Mkdir(s.export, 0o755))
	must(t, os.Mkdir(s.path, 0o755))
	// Open the directories to all users, because each tenant has its own Unix user.
	must(t, os.Chmod(dir, 0o711))
	must(t, os.Chmod(s.export, 0o777))

	s.bindfs = mountBindfs(t, s.export, s.path, options...)
	return s
}

// throttleDirectory limits the read rate and the write rate of a directory, in MB per second, until the test ends.
func throttleDirectory(t testing.TB, dir string, megabytes int) {
	mountBindfs(t, dir, dir, fmt.Sprint("--read-rate=", megabytes*1_000_000), fmt.Sprint("--write-rate=", megabytes*1_000_000))
}

// mountBindfs mounts export at path until the test ends.
func mountBindfs(t testing.TB, export, path string, options ...string) *os.Process {
	cmd := exec.Command("bindfs", append(options, "-f", "-o", "allow_other", export, path)...)
	cmd.Stderr = t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // an interrupted test must not leave a hung mount
	if err := cmd.Start(); err != nil {
		t.Fatalf("%v: run .tools/packages bindfs", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(path, syscall.MNT_DETACH); err != nil {
			t.Errorf("unmount %s: %v", path, err)
		}
		_ = cmd.Process.Kill() // bindfs may have exited on the unmount
		_ = cmd.Wait()
	})
	for deadline := time.Now().Add(waitTimeout); !isMounted(t, path); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("bindfs did not mount %s within %s", path, waitTimeout)
		}
	}
	return cmd.Process
}

func isMounted(t testing.TB, path string) bool {
	mounts, err := os.ReadFile("/proc/self/mounts")
	must(t, err)
	return strings.Contains(string(mounts), " "+path+" ")
}

// hang makes every access to the mount block until resume.
func (s *fileServer) hang() { must(s.t, s.bindfs.Signal(syscall.SIGSTOP)) }

func (s *fileServer) resume() { must(s.t, s.bindfs.Signal(syscall.SIGCONT)) }
