package process

import (
	"bufio"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

func TestFindLock(t *testing.T) {
	const fcntl = `exec python3 -c 'import fcntl, sys; f = open("volume/db", "w"); fcntl.lockf(f, fcntl.LOCK_EX); print(flush=True); sys.stdin.read()'`
	for name, c := range map[string]struct {
		script string
		want   FileLock
	}{
		"an open file":          {"exec 3>volume/a", FileLock{}},
		"a released lock":       {"exec 3>volume/a; flock 3; flock -u 3", FileLock{}},
		"a deleted file":        {"exec 3>volume/a; flock 3; rm volume/a", FileLock{}},
		"a deleted file on NFS": {"exec 3>volume/a; flock 3; mv volume/a volume/.nfs000000000a1b00000001", FileLock{}},
		"a shared lock":         {"exec 3>volume/a; flock -s 3", FileLock{"volume/a", false}},
		"both kinds":            {"exec 3>volume/a 4>volume/b 5>volume/c; flock -s 3; flock 4; flock -s 5", FileLock{"volume/b", true}},
		"a record lock":         {fcntl, FileLock{"volume/db", true}},
		"through a bind mount":  {"mkdir in; mount --bind volume in; exec 3>in/a; flock 3", FileLock{"in/a", true}},
		"a read-only mount":     {"touch volume/a; mount --bind -o ro volume volume; exec 3<volume/a; flock -s 3", FileLock{}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, ""); err != nil {
				t.Fatal(err)
			}
			defer syscall.Unmount(dir, syscall.MNT_DETACH)
			volume := filepath.Join(dir, "volume")
			holder := exec.Command("sh", "-ec", c.script+"; echo; read line")
			holder.Dir = dir
			holder.Stderr = os.Stderr
			holder.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
			stdin, _ := holder.StdinPipe()
			stdout, _ := holder.StdoutPipe()
			if err := os.Mkdir(volume, 0o755); err != nil {
				t.Fatal(err)
			}
			if err := holder.Start(); err != nil {
				t.Fatal(err)
			}
			defer holder.Wait()
			defer stdin.Close()
			if _, err := bufio.NewReader(stdout).ReadString('\n'); err != nil {
				t.Fatal(err)
			}
			if c.want.Path != "" {
				c.want.Path = filepath.Join(dir, c.want.Path)
			}
			if got := FindLock([]int{holder.Process.Pid}, true); got != c.want {
				t.Errorf("got %+v, want %+v", got, c.want)
			}
			if got := FindLock([]int{holder.Process.Pid}, false); got.Path != "" {
				t.Errorf("got %+v on a local file system", got)
			}
			defer func(saved []string) { localFileSystems = saved }(localFileSystems)
			localFileSystems = nil
			if got := FindLock([]int{holder.Process.Pid}, false); got != c.want {
				t.Errorf("got %+v on a network file system, want %+v", got, c.want)
			}
		})
	}
}

func TestFindLock_KnowsTheMountOfAnInheritedDescriptor(t *testing.T) {
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	defer syscall.Unmount(dir, syscall.MNT_DETACH)
	f, err := os.Create(filepath.Join(dir, "a"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	holder := exec.Command("sleep", "600")
	holder.ExtraFiles = []*os.File{f}
	holder.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	if err := errors.Join(syscall.Flock(int(f.Fd()), syscall.LOCK_EX), holder.Start()); err != nil {
		t.Fatal(err)
	}
	defer holder.Wait()
	defer holder.Process.Kill()
	pids := []int{holder.Process.Pid}
	if local, remote := FindLock(pids, true), FindLock(pids, false); !local.Exclusive || remote.Path != "" {
		t.Errorf("got %+v with local file systems, and %+v without", local, remote)
	}
}

func TestFindLock_KeptOnlyByAMapping(t *testing.T) {
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	defer syscall.Unmount(dir, syscall.MNT_DETACH)
	f, err := os.Create(filepath.Join(dir, "a b"))
	if err != nil {
		t.Fatal(err)
	}
	mapping, err := syscall.Mmap(int(f.Fd()), 0, 4096, syscall.PROT_READ, syscall.MAP_SHARED)
	if err := errors.Join(err, syscall.Flock(int(f.Fd()), syscall.LOCK_EX), f.Close()); err != nil {
		t.Fatal(err)
	}
	defer syscall.Munmap(mapping)
	pids := []int{os.Getpid()}
	if local, remote := FindLock(pids, true), FindLock(pids, false); local != (FileLock{f.Name(), true}) || remote.Path != "" {
		t.Errorf("got %+v with local file systems, and %+v without", local, remote)
	}
}

func TestServesFiles_InUserSpace(t *testing.T) {
	server := exec.Command("sh", "-c", "printf ganesha.nfsd >/proc/$$/comm; echo; read line")
	stdin, _ := server.StdinPipe()
	stdout, _ := server.StdoutPipe()
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	defer server.Wait()
	defer stdin.Close()
	if _, err := bufio.NewReader(stdout).ReadString('\n'); err != nil || !ServesFiles() {
		t.Errorf("the server was not found: %v", err)
	}
}
