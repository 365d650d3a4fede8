package e2e

import (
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

// startFileServer passes the options to bindfs.
func startFileServer(t *testing.T, options ...string) *fileServer {
	dir, err := os.MkdirTemp("/mnt", "gangd-nfs-") // tenants have a /tmp of their own
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	s := &fileServer{t: t, export: filepath.Join(dir, "export"), path: filepath.Join(dir, "mount")}
	must(t, os.Mkdir(s.export, 0o755))
	must(t, os.Mkdir(s.path, 0o755))
	// Each tenant has its own Unix user.
	must(t, os.Chmod(dir, 0o711))
	must(t, os.Chmod(s.export, 0o777))

	cmd := exec.Command("bindfs", append(options, "-f", "-o", "allow_other", s.export, s.path)...)
	cmd.Stderr = t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // an interrupted test must not leave a hung mount
	if err := cmd.Start(); err != nil {
		t.Fatalf("%v: run .tools/packages bindfs", err)
	}
	s.bindfs = cmd.Process
	t.Cleanup(func() {
		if err := syscall.Unmount(s.path, syscall.MNT_DETACH); err != nil {
			t.Errorf("unmount %s: %v", s.path, err)
		}
		_ = cmd.Process.Kill() // it may have exited with the mount
		_ = cmd.Wait()
	})
	for deadline := time.Now().Add(patience); !s.mounted(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("bindfs did not mount %s within %s", s.path, patience)
		}
	}
	return s
}

func (s *fileServer) mounted() bool {
	mounts, err := os.ReadFile("/proc/self/mounts")
	must(s.t, err)
	return strings.Contains(string(mounts), " "+s.path+" ")
}

// hang makes every access to the mount block until resume.
func (s *fileServer) hang() { must(s.t, s.bindfs.Signal(syscall.SIGSTOP)) }

func (s *fileServer) resume() { must(s.t, s.bindfs.Signal(syscall.SIGCONT)) }
