package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/plugins/driver/allocdir"
	"github.com/gangd/gangd/plugins/driver/spool"
)

// withTenantCode runs a test for both kinds of lane that run tenants' code: with run_as, and with a fixed user. The
// test calls open to start the lane.
func withTenantCode(t *testing.T, test func(l *lab, task *plugin.TaskConfig, open func())) {
	for name, c := range map[string]struct{ config, user, runAs string }{
		"run_as":     {config: runAsTenant, runAs: userSpec(acmeID)},
		"fixed user": {config: `allow_overrides = ["args"]`, user: "nobody"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t)
			task := l.shellTask("nomad-dirs", "true", c.config)
			task.User = c.user
			l.simulateNomadStart(task, "first")
			test(l, &task, func() {
				l.openFor(task, l.tenantRun(c.runAs))
				l.awaitReport("the Ready report", isReady)
			})
		})
	}
}

// simulateNomadStart changes a task's files as a Nomad client does when it starts.
func (l *lab) simulateNomadStart(task plugin.TaskConfig, token string) {
	for _, name := range []string{"../alloc", "../alloc/logs", "../alloc/data", "../alloc/tmp", ".", "local", "tmp", "secrets", "private"} {
		dir := filepath.Join(task.TaskDir(), name)
		l.must(errors.Join(os.MkdirAll(dir, 0o777), os.Chmod(dir, 0o777), os.Chown(dir, 65534, 65534)))
	}
	for _, name := range []string{"secrets/nomad_token", "private/vault_token"} {
		file := filepath.Join(task.TaskDir(), name)
		l.must(errors.Join(os.WriteFile(file, []byte(token), 0o644), os.Chown(file, 65534, -1)))
	}
}

// requireUnchanged fails if f changes the identity, owner or mode of a path.
func (l *lab) requireUnchanged(f func(), paths ...string) {
	describe := func() (text string) {
		for _, path := range paths {
			var s unix.Stat_t
			l.must(unix.Lstat(path, &s))
			text += fmt.Sprintf("%s: inode %d, owner %d:%d, mode %o\n", path, s.Ino, s.Uid, s.Gid, s.Mode)
		}
		return text
	}
	before := describe()
	f()
	if after := describe(); after != before {
		l.t.Errorf("before:\n%safter:\n%s", before, after)
	}
}

func TestTenantCode_CannotAlterNomadsDirectories(t *testing.T) {
	withTenantCode(t, func(l *lab, task *plugin.TaskConfig, open func()) {
		other := l.withNomadPermissions(l.task("other", ""))
		l.must(os.WriteFile(task.AllocDir+"/alloc/logs/log", nil, 0o644))
		open()
		l.simulateNomadStart(*task, "renewed")
		l.requireInLane(*task,
			"! mv ../alloc/logs old && ! touch ../alloc/logs/new",
			"! touch "+other.TaskDir()+"/local/new",
			`grep renewed secrets/nomad_token && test "$(ls ../alloc/logs)" = log`,
			"rmdir tmp && touch local/own secrets/own && rm secrets/own",
			"for d in . tmp data; do ln local/own ../alloc/$d || exit; done", // a hard link, like a rename, works only within one mount
		)
		if allocdir.CanShare() { // `nomad alloc fs` must see the file
			_, err := os.Stat(task.AllocDir + "/alloc/data/own")
			l.must(err)
		}
	})
}

// Nomad renders a template to a new file, and renames that.
func TestTenantCode_SeesNomadsFiles(t *testing.T) {
	withTenantCode(t, func(l *lab, task *plugin.TaskConfig, open func()) {
		render := func(name, content string) {
			path := filepath.Join(task.TaskDir(), name)
			l.must(os.MkdirAll(filepath.Dir(path), 0o755))
			l.must(os.WriteFile(path+".new", []byte(content), 0o644))
			l.must(os.Rename(path+".new", path))
		}
		render("local/artifact/train.py", "artifact")
		render("secrets/aws/credentials", "first")
		open()
		render("secrets/aws/credentials", "rotated")
		l.requireInLane(*task, "grep artifact local/artifact/train.py", "grep rotated secrets/aws/credentials")
	})
}

func TestTenantCode_CannotWriteBelowAReadOnlyVolume(t *testing.T) {
	withTenantCode(t, func(l *lab, task *plugin.TaskConfig, open func()) {
		volume := l.hostDir()
		l.must(os.Mkdir(volume+"/nfs", 0o777))
		l.must(unix.Mount("tmpfs", volume+"/nfs", "tmpfs", unix.MS_NOEXEC, "mode=777"))
		l.t.Cleanup(func() { l.must(unix.Unmount(volume+"/nfs", unix.MNT_DETACH)) })
		l.must(os.WriteFile(volume+"/nfs/program", []byte("#!/bin/sh\n"), 0o755))
		task.Mounts = []plugin.TaskMount{{HostPath: volume, TaskPath: "data", ReadOnly: true}}
		open()
		l.requireInLane(*task, "! touch data/new", "! touch data/nfs/new", "cat data/nfs/program", "! data/nfs/program")
		l.must(os.WriteFile(volume+"/nfs/of-the-host", nil, 0o644))
	})
}

func TestTenantCode_InheritsNoDescriptor(t *testing.T) {
	withTenantCode(t, func(l *lab, task *plugin.TaskConfig, open func()) {
		leaked, err := unix.Open(l.hostDir(), unix.O_RDONLY, 0) // the script that starts Nomad may leak such a descriptor
		l.must(err)
		defer unix.Close(leaked)
		open()
		l.requireInLane(*task, "ls -l /proc/$$/fd/0", "! ls -l /proc/$$/fd | grep tree-test")
	})
}

// Ubuntu 20.04 mounts cgroup v2 beside v1, but its kernel cannot start a process directly in a v2 cgroup.
func TestTenantCode_HasAllLimits(t *testing.T) {
	withTenantCode(t, func(l *lab, task *plugin.TaskConfig, open func()) {
		open()
		log, err := os.ReadFile(l.dir(task.ID).KeeperLog())
		l.must(err)
		if strings.Contains(string(log), "cgroup support is incomplete") {
			l.t.Error("the keeper warns of its cgroups")
		}
	})
}

func TestTenantCode_NomadFollowsNoLinks(t *testing.T) {
	names := []string{"secrets/api.sock", "secrets/nomad_token", "private/vault_token", "local/rendered", "tmp", "dev"}
	if allocdir.CanShare() { // otherwise Nomad's restart does not undo the sticky bit of alloc
		names = append(names, "../alloc/data")
	}
	withTenantCode(t, func(l *lab, task *plugin.TaskConfig, open func()) {
		l.must(unix.Mount("tmpfs", task.TaskDir()+"/secrets", "tmpfs", 0, "mode=777"))
		l.t.Cleanup(func() { _ = unix.Unmount(task.TaskDir()+"/secrets", unix.MNT_DETACH) }) // the driver may have unmounted it already
		outside := l.hostDir()
		open()
		l.simulateNomadStart(*task, "renewed")
		for _, name := range names {
			l.requireInLane(*task, fmt.Sprintf("rm -rf %s && ln -s %s %[1]s && ls %[1]s/", name, outside))
		}
		asNomad := func() {
			for _, name := range names {
				_ = os.Chown(filepath.Join(task.TaskDir(), name), 65534, 65534)
			}
		}
		l.requireUnchanged(asNomad, outside)

		if allocdir.CanShare() {
			l.must(unix.Unmount(task.AllocDir, unix.MNT_DETACH)) // as a reboot does
		}
		fingerprinted := make(chan struct{})
		go l.driver.Fingerprint(l.t.Context(), func(plugin.Fingerprint) { close(fingerprinted) })
		<-fingerprinted
		l.requireUnchanged(asNomad, outside)

		l.destroy(task.ID)
		l.requireUnchanged(asNomad, outside)
	})
}

func TestTenantCode_FailedStartLeavesNoMount(t *testing.T) {
	withTenantCode(t, func(l *lab, task *plugin.TaskConfig, _ func()) {
		task.DeviceEnv = nil
		if _, err := l.driver.StartTask(l.t.Context(), *task); err == nil {
			l.t.Fatal("a task without GPUs started")
		}
		l.must(os.RemoveAll(task.AllocDir))
	})
}

func TestTenantCode_OutputOutlastsAKilledKeeper(t *testing.T) {
	l := newLab(t)
	task := l.shellTask("killed", `echo weights >"$GANGD_OUTPUT_DIR/model"; exec sleep 600`, runAsTenant)
	l.runFor(task, l.tenantRun(userSpec(acmeID)))
	hasModel := func(dir string) bool {
		return slices.ContainsFunc(regularFiles(dir), func(path string) bool { return strings.HasSuffix(path, "/model") })
	}
	eventually(t, "the output file exists", func() bool { return hasModel(task.AllocDir) })
	keeper, err := l.dir(task.ID).Keeper()
	l.must(err)
	l.must(keeper.Signal(syscall.SIGKILL))
	l.wait(task.ID)
	l.destroy(task.ID)
	if !hasModel(spool.Dir(l.stateDir) + "/") {
		t.Error("the output is not in the spool")
	}
}

// With fs.protected_regular, a sticky bit would keep Nomad from renewing a token that belongs to the task's user.
func TestTenantCode_TaskDirectoryKeepsItsPermissions(t *testing.T) {
	withTenantCode(t, func(l *lab, task *plugin.TaskConfig, open func()) {
		dir := task.TaskDir()
		l.requireUnchanged(open, dir, dir+"/local", dir+"/tmp", dir+"/secrets", dir+"/private", dir+"/secrets/nomad_token")
	})
}

// `nomad alloc fs` recognizes secrets only by their paths.
func TestTenantCode_SecretsHaveNoOtherPath(t *testing.T) {
	withTenantCode(t, func(l *lab, task *plugin.TaskConfig, open func()) {
		open()
		got := slices.DeleteFunc(regularFiles(task.AllocDir), func(path string) bool { return !strings.HasSuffix(path, "_token") })
		slices.Sort(got)
		if want := []string{task.TaskDir() + "/private/vault_token", task.TaskDir() + "/secrets/nomad_token"}; !slices.Equal(got, want) {
			l.t.Errorf("the tokens are at %q, want %q", got, want)
		}
	})
}

func TestTenantCode_VolumesStayVisibleAndKeepTheirOwner(t *testing.T) {
	for _, targets := range [][]string{{"local", "tmp", "secrets", "private", "../x", "../alloc/data", "../alloc/logs"}, {"../alloc"}} {
		withTenantCode(t, func(l *lab, task *plugin.TaskConfig, open func()) {
			volume := l.hostDir()
			l.must(errors.Join(os.Chown(volume, globexID, globexID), os.WriteFile(volume+"/file", nil, 0o644)))
			for _, target := range targets {
				task.Mounts = append(task.Mounts, plugin.TaskMount{HostPath: volume, TaskPath: target, ReadOnly: target == "private"})
			}
			l.requireUnchanged(open, volume)
			l.requireInLane(*task, "ls "+strings.Join(targets, "/file ")+"/file")
		})
	}
}

func TestFixedUser_CannotUseItsOtherProcesses(t *testing.T) {
	l := newLab(t)
	outside := exec.CommandContext(t.Context(), "sleep", "600")
	outside.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	l.must(outside.Start())
	t.Cleanup(func() { _ = outside.Wait() })
	task := l.shellTask("shared-user", "true", `allow_overrides = ["args"]`)
	task.User = "nobody"
	l.openFor(task, l.tenantRun(""))
	l.awaitReport("the Ready report", isReady)

	want := "/" // the lane reaches only the root directory of its own process
	if abi, _, _ := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, 0, 0, unix.LANDLOCK_CREATE_RULESET_VERSION); int(abi) < 4 {
		want = "/\n/"
	}
	if got := l.execInLane(task, fmt.Sprintf("readlink /proc/$$/root /proc/%d/root; true", outside.Process.Pid)); got != want {
		t.Errorf("the lane reaches the roots %q, want %q", got, want)
	}
}
