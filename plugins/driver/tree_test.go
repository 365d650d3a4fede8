package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/plugin"
)

// hostDir creates a directory that tenants can see and write to, unlike one in /tmp.
func (l *lab) hostDir() string {
	dir, err := os.MkdirTemp("/run", "tree-test-")
	l.must(err)
	l.t.Cleanup(func() { os.RemoveAll(dir) })
	l.must(os.Chmod(dir, 0o777))
	return dir
}

// volumeTask returns a task with the writable host volume "data", and the volume's path. The volume holds the program "wait".
func (l *lab) volumeTask(config string) (plugin.TaskConfig, string) {
	volume := l.hostDir()
	l.must(os.WriteFile(filepath.Join(volume, "wait"), []byte("#!/bin/sh\necho waiting; sleep 600\n"), 0o755))
	c := l.shellTask("tree", "true", config+`
		allow_overrides = ["command", "args", "env", "files", "volumes"]
		allow_volumes = ["data:rw"]`)
	c.Mounts = []plugin.TaskMount{{HostPath: volume, TaskPath: gang.VolumePath("data")}}
	l.must(os.MkdirAll(filepath.Join(c.TaskDir(), "secrets"), 0o755))
	l.must(errors.Join(os.MkdirAll(c.AllocDir+"/alloc/data", 0o777), os.Chmod(c.AllocDir+"/alloc/data", 0o777)))
	return c, volume
}

func (l *lab) volumeRun(o gang.Overrides, destinations ...string) *linkpb.Run {
	for _, d := range destinations {
		o.Volumes = append(o.Volumes, gang.Volume{Source: "data", Destination: d, ReadOnly: strings.HasSuffix(d, "/ro")})
	}
	run := l.tenantRun(userSpec(acmeID))
	run.Overrides = gang.Encode(o)
	return run
}

func (l *lab) requireInLane(c plugin.TaskConfig, conditions ...string) {
	l.t.Helper()
	for _, condition := range conditions {
		if got := l.execInLane(c, "("+condition+") 2>&1 && echo true"); !strings.HasSuffix(got, "true") {
			l.t.Errorf("%s: %s", condition, got)
		}
	}
}

func TestTree_ExecDriver(t *testing.T) {
	l := newLab(t)
	c, volume := l.volumeTask(runAsTenant)
	c.Env["NOMAD_TASK_DIR"] = filepath.Join(c.TaskDir(), "local")
	host := l.hostDir()
	l.must(unix.Mount("tmpfs", host, "tmpfs", 0, "mode=777"))
	t.Cleanup(func() { l.must(unix.Unmount(host, unix.MNT_DETACH)) })
	l.must(unix.Mount("", host, "", unix.MS_SHARED, "")) // as systemd does
	l.must(errors.Join(os.Mkdir(host+"/nfs", 0o755), os.Mkdir(host+"/existing", 0o755), os.Mkdir(host+"/private", 0o700)))
	l.must(os.WriteFile(host+"/private/secret", nil, 0o644))
	l.runFor(c, l.volumeRun(gang.Overrides{
		Command: "wait", WorkDir: ".", Env: map[string]string{"PATH": "/tree-data:/usr/bin:/bin"},
		Jobspec: &gang.Jobspec{Chroot: true, Files: []gang.JobspecFile{{Destination: "secrets/key", Mode: 0o600}, {Destination: "conf/a", Mode: 0o600}}},
	}, "/tree-data", host+"/a/ro", host+"/a/ro/inner", host+"/existing", host+"/private/cache", "relative/x", "/local/x", "/alloc/x", "/tmp/x"))
	l.awaitOutput(c.ID, "waiting", 2)
	l.must(unix.Mount(volume, host+"/nfs", "", unix.MS_BIND, ""))

	l.requireInLane(c,
		"test /local -ef local -a /alloc -ef ../alloc -a /alloc -ef alloc -a /secrets/key -ef secrets/key -a /conf/a -ef conf/a",
		"for d in /tree-data tree-data /relative/x relative/x /local/x local/x /alloc/x ../alloc/x /tmp/x /run/gangd-volumes/data; do ls $d/wait || exit; done",
		"cd "+host+" && ls a/ro/wait a/ro/inner/wait existing/wait private/cache/wait nfs/wait",
		"cd "+host+" && ! touch a/ro/wait && ! touch lost && ! touch /lost && ! ls private/secret && ! touch /alloc/logs/x",
		"touch /tree-data/result /local/a /alloc/a /tmp/a",
		"ln local/a ../alloc/data && ln /alloc/a /alloc/data/b",
		"ln $NOMAD_TASK_DIR/a local/b", // a hard link, like a rename, works only within one mount
		"unshare --user true",          // as Apptainer does
	)
	l.cancel()
	l.wait(c.ID)
	l.destroy(c.ID)
	if left := regularFiles(volume); len(left) != 2 {
		t.Errorf("the volume has %q, want the program and the result", left)
	}
	for _, path := range []string{"/tree-data", "/relative", host + "/a", host + "/private/cache", host + "/existing/wait", volume + "/inner"} {
		if _, err := os.Lstat(path); err == nil {
			t.Errorf("%s was created on the host", path)
		}
	}
}

func TestTree_FixedUser(t *testing.T) {
	l := newLab(t)
	c, _ := l.volumeTask("")
	c.User = "nobody"
	run := l.volumeRun(gang.Overrides{Command: "relative/wait", WorkDir: "."}, "relative", filepath.Dir(c.AllocDir))
	run.RunAs = ""
	l.runFor(c, run)
	l.awaitOutput(c.ID, "waiting", 2)
	l.requireInLane(c, "grep 'NoNewPrivs:.1' /proc/self/status", "! test /local -ef local", "touch $PWD/local/a", "ls "+filepath.Dir(c.AllocDir)+"/wait")
}

// Nomad's data_dir may be in /data, where a job mounts its volume.
func TestTree_HiddenAllocDir(t *testing.T) {
	for _, root := range []string{"/", ""} {
		l := newLab(t)
		c, _ := l.volumeTask(runAsTenant)
		script := gang.JobspecFile{Destination: "local/run", Mode: 0o755, Data: "#!/bin/sh\ntouch ${gangd.GANGD_OUTPUT_DIR}/result; echo status $?; sleep 600"}
		o := gang.Overrides{Command: "local/run", Jobspec: &gang.Jobspec{Chroot: true, Files: []gang.JobspecFile{script}}}
		l.runFor(c, l.volumeRun(o, root+filepath.Dir(c.AllocDir)[1:]))
		l.awaitOutput(c.ID, "status 0", 2)
		l.destroy(c.ID)
	}
}

// The links in /proc lead into the directories of other users' processes.
func TestTree_ResolvesProcLinksAsTheUser(t *testing.T) {
	l := newLab(t)
	c, _ := l.volumeTask(runAsTenant)
	l.runFor(c, l.volumeRun(gang.Overrides{Command: fmt.Sprintf("/proc/%d/root/etc/passwd", os.Getpid())}, "/tree-data"))
	if ended := l.awaitReport("the Ended report", isEnded).String(); !strings.Contains(ended, "stat /proc/") {
		t.Errorf("got %s, want a stat error for the command", ended)
	}
}

func TestTree_Refusals(t *testing.T) {
	for want, destinations := range map[string][]string{
		"would hide":               {"local"},
		"not a directory":          {"/etc/passwd/x"},
		"inside a writable volume": {"/tree-data", "/tree-data/inner"},
		"not found in PATH":        {"/tree-data"},
	} {
		l := newLab(t)
		c, _ := l.volumeTask(runAsTenant)
		l.runFor(c, l.volumeRun(gang.Overrides{Command: "no-such-program"}, destinations...))
		if ended := l.awaitReport("the Ended report", isEnded).String(); !strings.Contains(ended, want) || !strings.Contains(ended, "bad_input") {
			t.Errorf("%q: got %s, want bad input and %q", destinations, ended, want)
		}
		l.destroy(c.ID)
	}
}

func TestTree_NeverForLauncher(t *testing.T) {
	l := newLab(t)
	c, _ := l.volumeTask(runAsTenant + "\nlauncher = [\"env\"]")
	l.openFor(c, l.volumeRun(gang.Overrides{}, "/tree-data"))
	if closed := l.awaitReport("the Closed report", isClosed).String(); !strings.Contains(closed, "without a launcher") {
		t.Errorf("got %s, want a refusal because of the launcher", closed)
	}
}
