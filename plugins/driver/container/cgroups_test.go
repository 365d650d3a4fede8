package container

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/opencontainers/cgroups"

	"github.com/gangd/gangd/plugins/driver/cgroup"
	"github.com/gangd/gangd/plugins/driver/process"
)

// enterLaneGroups moves this process, and thus the containers that it starts, into the cgroups of a lane. The cgroups
// are limited to 3 GiB of memory and to one core. The function returns that core.
func (l lab) enterLaneGroups() (core string) {
	limits := cgroup.Limits{MemoryBytes: 3 << 30, Cores: strconv.Itoa(process.UsableCPUs().List()[0])}
	name := fmt.Sprintf("test-%d-container", os.Getpid())
	before, err := cgroups.ParseCgroupFile("/proc/self/cgroup")
	l.must(err)
	origins := []string{filepath.Join("/sys/fs/cgroup", before[""])}
	if !cgroups.IsCgroup2UnifiedMode() {
		origins = []string{"/sys/fs/cgroup/unified" + before[""], "/sys/fs/cgroup/memory" + before["memory"], "/sys/fs/cgroup/cpuset" + before["cpuset"]}
		limits.Task = filepath.Join(origins[2], name) // Nomad normally creates this cgroup
		l.runOnHost(fmt.Sprintf("mkdir %[1]s; cat %[1]s/../cpuset.mems >%[1]s/cpuset.mems", limits.Task))
		l.Cleanup(func() { l.must(cgroups.RemovePath(limits.Task)) })
	}
	enter := func(dirs ...string) {
		for _, dir := range dirs {
			if exists(dir) {
				l.must(os.WriteFile(filepath.Join(dir, "cgroup.procs"), []byte("0"), 0))
			}
		}
	}
	group, err := cgroup.Detect().Create(name, limits)
	l.Cleanup(func() {
		enter(origins...)
		l.must(group.Remove())
	})
	l.must(err)
	enter(group.V2, group.Memory, group.CPUSet)
	return limits.Cores
}

func TestCgroups_ShowTheLanesLimits(t *testing.T) {
	l := newLab(t)
	core := l.enterLaneGroups()
	c := l.create(l.open(Config{}))
	// Ray reads these fixed paths, in get_system_memory and _get_docker_cpus.
	l.requireOutput(c, `cd /sys/fs/cgroup
		if [ -e memory/memory.limit_in_bytes ]; then cat memory/memory.limit_in_bytes cpuset/cpuset.cpus; else cat memory.max cpuset.cpus; fi`,
		"3221225472 "+core)
	l.requireOutput(c, ownCgroups, "")
}

// ownCgroups is a script that fails unless the container is at the root of each hierarchy, by every method that
// programs use to find that out, and cannot write to any hierarchy. Java and Go combine /proc/self/cgroup with the
// first mount of a hierarchy.
const ownCgroups = `
	while IFS=: read -r _ controllers path; do [ $path = / ] || echo "$controllers is at $path"; done </proc/self/cgroup
	found=
	while read -r _ _ _ root dir options rest; do
		case $rest in *"- cgroup"*) found=yes;; *) continue;; esac
		[ $root = / ] || echo "$dir shows $root"
		case $options in ro,*) ;; *) echo "$dir is writable";; esac
		member=; for pid in $(cat $dir/cgroup.procs); do [ $pid != $$ ] || member=yes; done
		[ -n "$member" ] || echo "$dir is another group"
	done </proc/self/mountinfo
	[ -n "$found" ] || echo "no cgroup is mounted"
	denied mkdir /sys/fs/cgroup/new`

// The test builds each layout from this machine's v2 hierarchy, whichever controllers that has.
func TestCgroups_Layouts(t *testing.T) {
	l := newLab(t)
	l.enterLaneGroups()
	for name, layout := range map[string]struct{ mount, own string }{
		"unified": {"mount --bind $v2 /sys/fs/cgroup", "/sys/fs/cgroup"},
		"links": {
			"mount -t tmpfs tmpfs /sys/fs/cgroup; cd /sys/fs/cgroup; mkdir cpu,cpuacct; mount --bind $v2 cpu,cpuacct; ln -s cpu,cpuacct cpu",
			"/sys/fs/cgroup/cpu",
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := lab{t, l.dir}
			l.runOnHost(`mkdir -p saved; mount --rbind /sys/fs/cgroup saved; umount -l /sys/fs/cgroup
				v2=$PWD/saved; [ -e $v2/cgroup.procs ] || v2=$v2/unified
				` + layout.mount)
			defer l.runOnHost("umount -l /sys/fs/cgroup; mount --rbind saved /sys/fs/cgroup; umount -l saved")
			l.requireOutput(l.create(l.open(Config{User: "app"})), ownCgroups+"; cat "+layout.own+"/cgroup.type # which the root lacks", "domain")
		})
	}
}
