package process

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/plugins/driver/cgroup"
)

// forEachCgroupVersion runs a test in a separate process, once for each cgroup version of this machine. The other
// version is unmounted in that process's mount namespace. The test may create one Spawner.
func forEachCgroupVersion(t *testing.T, test func(t *testing.T, name string)) {
	const variable = "GANGD_TEST_CGROUP"
	if name := os.Getenv(variable); name != "" {
		test(t, name)
		return
	}
	mode := cgroup.Detect().Mode()
	if mode == cgroup.ModeNone || os.Getuid() != 0 {
		t.Fatal("this test needs root and cgroups")
	}
	unmounts := []string{"nothing"}
	if mode == cgroup.ModeHybrid {
		unmounts = append(unmounts, "cgroup2")
	}
	for _, kind := range unmounts {
		name := fmt.Sprintf("test-%d-%s-%s", os.Getpid(), t.Name(), kind)
		cmd := exec.Command("/bin/sh", "-ec", `
			for at in $(awk -v kind="$1" '$3 == kind { print $2 }' /proc/self/mounts); do umount "$at"; done
			exec "$0" -test.v -test.run "^$2\$"`, os.Args[0], kind, t.Name())
		cmd.Env = append(os.Environ(), variable+"="+name)
		cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
		if output, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s, with %s unmounted: %v\n%s", mode, kind, err, output)
		}
		removeGroups(t, name)
	}
}

// removeGroups removes the cgroups that a test's process could not remove, because it was a member of them.
func removeGroups(t *testing.T, name string) {
	var dirs []string
	_ = filepath.WalkDir("/sys/fs/cgroup", func(path string, d os.DirEntry, err error) error {
		if err == nil && d.IsDir() && d.Name() == name {
			dirs = append(dirs, path)
		}
		return nil
	})
	for _, dir := range dirs {
		eventually(t, "the removal of "+dir, func() bool { return cgroup.Group{Base: dir}.Remove() == nil })
	}
}

func eventually(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !done(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func freeze(t *testing.T, g cgroup.Group) {
	t.Helper()
	eventually(t, "the group to freeze", func() bool {
		err := g.Freeze()
		if err != nil && !errors.Is(err, cgroup.ErrFreezing) {
			t.Fatal(err)
		}
		return err == nil
	})
}

// appender returns a shell command whose children append to a file as fast as they can.
func appender(t *testing.T) (c Command, size func() int64) {
	path := filepath.Join(t.TempDir(), "log")
	must(os.Create(path)).Close()
	script := fmt.Sprintf(`for i in 1 2 3; do (while :; do echo $i >>%s; done) & done; wait`, path)
	return shellCommand(script, nil), func() int64 { return must(os.Stat(path)).Size() }
}

func isEmpty(g cgroup.Group) func() bool {
	return func() bool { return len(must(g.PIDs())) == 0 }
}

func TestFreeze_SuspendsRanksButNotTheirParent(t *testing.T) {
	forEachCgroupVersion(t, func(t *testing.T, name string) {
		g, _ := cgroup.Detect().Create(name, cgroup.Limits{})
		s := must(NewSpawner(g))
		defer g.Kill()
		command, size := appender(t)
		must(start(s, command))
		eventually(t, "a first write", func() bool { return size() > 0 })
		early := must(s.Prepare(shellCommand("true", nil)))

		freeze(t, g)
		frozenAt := size()
		if _, err := early.Start(os.Stdout, os.Stderr); !errors.Is(err, cgroup.ErrFrozen) {
			t.Errorf("Start in a frozen group = %v, want ErrFrozen", err)
		}
		runtime.GC() // a collection would hang if one of this process's threads were frozen
		late := make(chan *Child)
		go func() { late <- must(start(s, shellCommand("exit 7", nil))) }()
		time.Sleep(20 * time.Millisecond) // the sleep can only expose a bug, not cause a false failure
		if got := size(); got != frozenAt {
			t.Errorf("frozen processes wrote %d bytes", got-frozenAt)
		}

		if err := g.Thaw(); err != nil {
			t.Fatal(err)
		}
		eventually(t, "a write after the thaw", func() bool { return size() > frozenAt })
		child := <-late
		<-child.Done()
		if child.Exit().Code != 7 {
			t.Errorf("the command that waited for the thaw %v", child.Exit())
		}

		for _, kill := range []func() error{g.KillEach, g.Kill} {
			freeze(t, g)
			frozenAt = size()
			if err := kill(); err != nil {
				t.Fatal(err)
			}
			eventually(t, "the end of frozen processes", isEmpty(g))
			if got := size(); got != frozenAt || g.Frozen() {
				t.Errorf("killed processes wrote %d bytes; still frozen: %v", got-frozenAt, g.Frozen())
			}
			must(start(s, command))
		}
	})
}

func TestFreeze_OutlivesTheKeeper(t *testing.T) {
	forEachCgroupVersion(t, func(t *testing.T, name string) {
		command, size := appender(t)
		resp, _, keeper := spawn(t, request{Group: name, Commands: []Command{command}})
		defer resp.Group.Kill()
		eventually(t, "a first write", func() bool { return size() > 0 })
		freeze(t, resp.Group)
		frozenAt := size()
		keeper.Process.Kill()
		keeper.Process.Wait() // this would hang if one of the keeper's threads were frozen
		if err := resp.Group.Kill(); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the end of frozen processes", isEmpty(resp.Group))
		if got := size(); got != frozenAt {
			t.Errorf("killed processes wrote %d bytes", got-frozenAt)
		}
	})
}

func TestFreeze_WithoutCgroups(t *testing.T) {
	var g cgroup.Group
	if err := g.Freeze(); err == nil || errors.Is(err, cgroup.ErrFreezing) || g.Frozen() || g.Thaw() != nil {
		t.Errorf("Freeze: %v; Frozen: %v; Thaw: %v", err, g.Frozen(), g.Thaw())
	}
}
