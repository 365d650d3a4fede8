package cgroup

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
	"testing"
)

func TestVisible_OmitsCoveredMounts(t *testing.T) {
	mounts := fmt.Sprintf("cgroup2 %s cgroup2 rw 0 0\ncgroup %[1]s/memory cgroup rw,memory 0 0\n", t.TempDir())
	if got := visibleMounts(mounts); got != "" {
		t.Errorf("visibleMounts = %q, want none", got)
	}
}

func TestParse_DetectsTheMode(t *testing.T) {
	for name, c := range map[string]struct {
		mounts, ownGroups string
		mode              string
		v2                string
		v1                map[string]string
	}{
		"unified": {
			mounts:    "sysfs /sys sysfs rw 0 0\ncgroup2 /sys/fs/cgroup cgroup2 rw,nosuid 0 0\n",
			ownGroups: "0::/system.slice/nomad.service\n",
			mode:      ModeUnified, v2: "/sys/fs/cgroup", v1: map[string]string{},
		},
		"hybrid": {
			mounts:    "cgroup2 /sys/fs/cgroup/unified cgroup2 rw 0 0\ncgroup /sys/fs/cgroup/memory cgroup rw,memory 0 0\ncgroup /sys/fs/cgroup/systemd cgroup rw,xattr,name=systemd 0 0\n",
			ownGroups: "4:memory:/jobs/a:b\n1:name=systemd:/x\n0::/\n",
			mode:      ModeHybrid, v2: "/sys/fs/cgroup/unified",
			v1: map[string]string{"memory": "/sys/fs/cgroup/memory/jobs/a:b", "name=systemd": "/sys/fs/cgroup/systemd/x"},
		},
		"legacy with joined controllers": {
			mounts:    "cgroup /sys/fs/cgroup/cpu,cpuacct cgroup rw,cpu,cpuacct 0 0\ncgroup /sys/fs/cgroup/pids cgroup rw,pids 0 0\n",
			ownGroups: "2:cpu,cpuacct:/\n3:pids:/user\n",
			mode:      ModeLegacy,
			v1:        map[string]string{"cpu": "/sys/fs/cgroup/cpu,cpuacct", "cpuacct": "/sys/fs/cgroup/cpu,cpuacct", "pids": "/sys/fs/cgroup/pids/user"},
		},
		"none": {mode: ModeNone, v1: map[string]string{}},
	} {
		h := parse(c.mounts, c.ownGroups)
		if h.Mode() != c.mode || h.v2 != c.v2 || !maps.Equal(h.v1, c.v1) {
			t.Errorf("%s: mode %s, %+v", name, h.Mode(), h)
		}
	}
}

func TestGroup_ConfinesNothingWithoutCgroups(t *testing.T) {
	g, err := Hierarchies{}.Create("x", Limits{MemoryBytes: 1 << 20})
	if err == nil || g != (Group{}) {
		t.Errorf("Create = %+v, %v; want an empty group and an error", g, err)
	}
	if pids, err := g.PIDs(); len(pids) > 0 || err != nil {
		t.Errorf("PIDs = %v, %v; want none", pids, err)
	}
	if err := g.Kill(); err != nil {
		t.Error(err)
	}
	if err := g.Remove(); err != nil {
		t.Error(err)
	}
}

// With cgroup v1, the process that starts the child is not a member of the group, and is not killed with it.
func TestJoinThread_ChildrenStartInTheGroup(t *testing.T) {
	h := Detect()
	h.v2 = "" // as on a host with only cgroup v1
	g, err := h.Create(fmt.Sprintf("test-%d", os.Getpid()), Limits{})
	if err != nil {
		t.Skipf("cannot create a v1 cgroup: %v", err)
	}
	cmd := exec.Command("sleep", "600")
	started := make(chan error)
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := g.JoinThread()
		if err == nil {
			err = cmd.Start()
		}
		started <- err
		<-started
		var errs []error
		for _, group := range []string{g.V1, g.Devices} {
			if group != "" {
				home := filepath.Join(group, "..", "..", "tasks")
				errs = append(errs, os.WriteFile(home, []byte("0"), 0))
			}
		}
		started <- errors.Join(errs...)
	}()
	err = <-started
	pids, pidsErr := g.PIDs()
	killErr := g.Kill() // would kill this test if it were a member
	started <- nil
	if err := <-started; err != nil {
		t.Error(err)
	}
	if err != nil || pidsErr != nil || killErr != nil || !slices.Equal(pids, []int{cmd.Process.Pid}) {
		t.Errorf("PIDs = %v, %v, want only the child; start error: %v; kill error: %v", pids, pidsErr, err, killErr)
	}
	if err == nil {
		cmd.Wait()
		if status := cmd.ProcessState.Sys().(syscall.WaitStatus); status.Signal() != syscall.SIGKILL {
			t.Errorf("the child ended with %v, want SIGKILL", cmd.ProcessState)
		}
	}
	removeWithRetry(t, g)
}

// A launcher may create cgroups below the lane's. Its processes still belong to the lane, and the lane's group can
// still be removed.
func TestGroup_IncludesSubgroupsOfLaunchers(t *testing.T) {
	all := Detect()
	for name, h := range map[string]Hierarchies{"version 1": {v1: all.v1}, "version 2": {v2: all.v2}} {
		t.Run(name, func(t *testing.T) {
			g, err := h.Create(fmt.Sprintf("test-%d-below", os.Getpid()), Limits{})
			if err != nil {
				t.Skipf("cannot create a cgroup of this version: %v", err)
			}
			if g.Keeper != "" { // Create has moved this process into g.Keeper
				defer os.WriteFile(filepath.Join(h.v2, "cgroup.procs"), []byte("0"), 0)
			}
			t.Cleanup(func() { removeWithRetry(t, g) })
			below := filepath.Join(cmp.Or(g.V2, g.V1), "container", "payload")
			if err := os.MkdirAll(below, 0o755); err != nil {
				t.Fatal(err)
			}
			cmd := exec.Command("sleep", "600")
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(below, "cgroup.procs"), fmt.Append(nil, cmd.Process.Pid), 0); err != nil {
				t.Error(err)
			}
			pids, err := g.PIDs()
			if err != nil || !slices.Equal(pids, []int{cmd.Process.Pid}) {
				t.Errorf("the group has %v, %v; want %d", pids, err, cmd.Process.Pid)
				cmd.Process.Kill()
			}
			if err := g.Kill(); err != nil {
				t.Error(err)
			}
			cmd.Wait()
		})
	}
}
