package main

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/opencontainers/cgroups"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/plugins/driver/cgroup"
	"github.com/gangd/gangd/plugins/driver/process"
)

// nomadCgroups is the cgroup tree that Nomad 1.7 and newer create, under a name that is unique to the test.
type nomadCgroups struct {
	l              *lab
	v2             bool
	share, reserve string
	// cpu is the parent cgroup, in the cpu controller's hierarchy, of the tasks without reserved cores.
	cpu string
	// firstCore and lastCore are the lowest and the highest core that the test may use.
	firstCore, lastCore string
}

func newNomadCgroups(l *lab) nomadCgroups {
	cores := process.UsableCPUs()
	name := fmt.Sprint("gangd-test-", os.Getpid())
	n := nomadCgroups{l: l, v2: cgroup.Detect().Mode() == cgroup.ModeUnified}
	n.firstCore = strconv.Itoa(cores.List()[0])
	n.lastCore = strconv.Itoa(cores.List()[cores.Size()-1])
	top := filepath.Join("/sys/fs/cgroup/cpuset", name)
	n.cpu = filepath.Join("/sys/fs/cgroup/cpu", name)
	if n.v2 {
		top = filepath.Join("/sys/fs/cgroup", name)
		n.cpu = filepath.Join(top, "share")
		n.set("/sys/fs/cgroup", "cgroup.subtree_control", "+cpuset +cpu +memory +pids")
	}
	n.share = filepath.Join(top, "share")
	n.reserve = filepath.Join(top, "reserve")
	l.t.Cleanup(func() {
		eventually(l.t, "the test's cgroups are removed", func() bool { return cgroups.RemovePath(top) == nil && cgroups.RemovePath(n.cpu) == nil })
	})
	for _, dir := range []string{top, n.share, n.reserve} {
		n.mkdir(dir)
		n.set(dir, "cpuset.cpus", cores.String())
		if n.v2 {
			n.set(dir, "cgroup.subtree_control", "+cpuset +cpu +memory +pids")
		}
	}
	return n
}

func (n nomadCgroups) mkdir(dir string) string {
	n.l.must(os.MkdirAll(dir, 0o755))
	if mems := contentOf(filepath.Dir(dir), "cpuset.mems"); mems != "" {
		n.set(dir, "cpuset.mems", mems)
	}
	return dir
}

func (n nomadCgroups) set(dir, file, value string) {
	n.l.t.Helper()
	n.l.must(os.WriteFile(filepath.Join(dir, file), []byte(value), 0))
}

func (n nomadCgroups) resources(shares int64, cores string) plugin.LinuxResources {
	r := plugin.LinuxResources{CPUShares: shares, CPUSet: cores, CPUSetCgroup: n.share}
	if cores != "" {
		r.CPUSetCgroup = n.mkdir(filepath.Join(n.reserve, "lane"))
	} else if n.v2 {
		r.CPUSetCgroup = n.mkdir(filepath.Join(n.share, "lane"))
	}
	return r
}

func contentOf(path ...string) string {
	content, _ := os.ReadFile(filepath.Join(path...))
	return strings.TrimSpace(string(content))
}

func coresOf(pid int) string {
	_, rest, _ := strings.Cut(contentOf("/proc", strconv.Itoa(pid), "status"), "Cpus_allowed_list:")
	return strings.Fields(rest)[0]
}

// cpuTicks returns the user and system time of processes.
func cpuTicks(pids ...int) (sum int) {
	for _, pid := range pids {
		_, rest, _ := strings.Cut(contentOf("/proc", strconv.Itoa(pid), "stat"), ") ")
		for _, field := range strings.Fields(rest)[11:13] {
			ticks, _ := strconv.Atoi(field)
			sum += ticks
		}
	}
	return sum
}

func TestLimits_ReservedCores(t *testing.T) {
	l := newLab(t)
	n := newNomadCgroups(l)
	c := l.wrappedScriptTask("cores", "exec sleep 600")
	c.Resources.Linux = n.resources(2000, n.lastCore)
	l.startGang(c, "")
	if got := coresOf(l.pids(c.ID)[0]); got != n.lastCore {
		t.Errorf("the rank runs on cores %s, want the reserved core %s", got, n.lastCore)
	}
}

// Two ranks with a quarter of the shares compete for one core with one process of an ordinary task.
func TestLimits_SharedCores(t *testing.T) {
	const spin = "while :; do :; done"
	l := newLab(t)
	n := newNomadCgroups(l)
	c := l.shellTask("spin", spin, "")
	c.Resources.Linux = n.resources(256, "")
	l.startGang(c, "")
	ranks := l.pids(c.ID)
	n.set(n.share, "cpuset.cpus", n.firstCore) // simulates another task that reserves the remaining cores
	eventually(t, "the ranks leave the reserved cores", func() bool { return coresOf(ranks[0]) == n.firstCore })

	neighbor := exec.Command("sh", "-c", spin)
	l.must(neighbor.Start())
	defer neighbor.Wait()
	defer neighbor.Process.Kill()
	pid := neighbor.Process.Pid
	n.set(n.mkdir(filepath.Join(n.cpu, "exec")), "cgroup.procs", strconv.Itoa(pid)) // a new cgroup has 1024 shares by default
	if !n.v2 {
		n.set(n.share, "cgroup.procs", strconv.Itoa(pid))
	}
	ours, theirs := cpuTicks(ranks...), cpuTicks(pid)
	eventually(t, "the neighbor has run", func() bool { return cpuTicks(pid) >= theirs+40 })
	ours = cpuTicks(ranks...) - ours
	theirs = cpuTicks(pid) - theirs
	if ours < theirs/10 || ours > theirs*2/3 {
		t.Errorf("the lane ran for %d ticks while its neighbor ran for %d", ours, theirs)
	}
}

func TestLimits_ProcessLimitErrorNamesTheSetting(t *testing.T) {
	l := newLab(t, "max_processes_per_gpu = 10")
	// The ranks fork only once both have started. Otherwise the first could use up the limit before the second starts.
	started := filepath.Join(t.TempDir(), "started")
	script := `until [ -e ` + started + ` ]; do sleep 0.05; done; for i in $(seq 30); do sleep 600 & done; wait`
	l.startGang(l.wrappedScriptTask("forks", script), "")
	if err := os.WriteFile(started, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	const want = "limit of 20 processes and threads, set by the driver plugin's max_processes_per_gpu"
	if ended := l.awaitReport("the Ended report", isEnded).GetEnded(); !strings.Contains(ended.Message, want) {
		t.Errorf("unexpected Ended report: %v", ended)
	}
}

func TestLimits_KeeperWorksAtTheProcessLimit(t *testing.T) {
	l := newLab(t, "max_processes_per_gpu = 10")
	c := l.shellTask("full", `exec bash -c 'while :; do sleep 600 & done'`, `kill_grace = "100ms"`) // bash retries a fork
	l.startGang(c, "")
	k, err := l.dir(c.ID).Keeper()
	l.must(err)
	eventually(t, "a fork is refused", func() bool { return k.Group.RefusedForks() > 0 })
	if pids, err := k.Group.PIDs(); len(pids) > 20 || err != nil {
		t.Errorf("the lane has %d processes: %v", len(pids), err)
	}
	l.cancel()
	if ended := l.awaitReport("the Ended report", isEnded).GetEnded(); !ended.ProcessesGone {
		t.Errorf("unexpected Ended report: %v", ended)
	}
}

// On a machine with swap, TestLane_ReportsOOMKillBelowALauncher shows the effect of this limit.
func TestLimits_NoSwap(t *testing.T) {
	l := newLab(t)
	c := l.wrappedScriptTask("swap", "exec sleep 600")
	l.start(c)
	k, err := l.dir(c.ID).Keeper()
	l.must(err)
	if got := cmp.Or(contentOf(k.Group.Memory, "memory.swap.max"), contentOf(k.Group.Memory, "memory.swappiness")); got != "0" {
		t.Errorf("the cgroup %q allows swap: %q", k.Group.Memory, got)
	}
}

func TestLimits_MissingCgroupIsReported(t *testing.T) {
	l := newLab(t)
	events := l.collectEvents()
	c := l.wrappedScriptTask("missing", "exec sleep 600")
	c.Resources.Linux.CPUSetCgroup = "/sys/fs/cgroup/no/such/task"
	l.startGang(c, "")
	eventually(t, "Nomad shows the missing limit", func() bool { return strings.Contains(events(), "without some of its limits: limit cores") })
}
