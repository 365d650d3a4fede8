package vm

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/gangd/gangd/gangd/client"
)

// rankPID returns a shell expression for the PID of a gang's first process.
func rankPID(id string) string {
	return fmt.Sprintf(`$(pgrep --oldest --full "^(/[a-z/]*)?bash %s.sh")`, id[:strings.LastIndex(id, "-")])
}

// cgroupFile returns a file of the cgroup that a gang runs in, or of the closest ancestor that has it.
func (m machine) cgroupFile(id, name string) string {
	m.Helper()
	return m.run(fmt.Sprintf(`dir=/sys/fs/cgroup$(cut -d: -f3 /proc/%s/cgroup)
until [[ -e $dir/%[2]s || $dir == /sys ]]; do dir=$(dirname "$dir"); done
cat "$dir/%[2]s"`, rankPID(id), name))
}

func testLimits(m machine) {
	m.subtest("swap", func(m machine) {
		m.run("fallocate -l 256M /swap; chmod 600 /swap; mkswap -q /swap; swapon /swap")
		defer m.run("swapoff /swap; rm /swap")
		id := m.submitScript("swap", "jobspec", "dd if=/dev/zero of=/dev/null bs=96M count=1", "memory = \"32MiB\"\ninfra_retries = 0")
		m.requireText("the reason", m.awaitState(id, client.Failed).Why, "out of memory")
	})

	m.subtest("CPU weight", func(m machine) {
		const spin = `until [[ -e /run/spin ]]; do sleep 0.5; done; while [[ -e /run/spin ]]; do :; done`
		light := m.submitScript("light", "jobspec", spin, "cpu = 500")
		heavy := m.submitScript("heavy", "jobspec", spin, "cpu = 2500")
		m.retryUntilSuccess(fmt.Sprintf("[[ %s && %s ]]", rankPID(light), rankPID(heavy)))
		var lightTicks, heavyTicks float64
		_, err := fmt.Sscan(m.run(fmt.Sprintf(`light=%s heavy=%s
ticks() { cut -d' ' -f14,15 "/proc/$1/stat" | tr ' ' +; }
touch /run/spin; sleep 1
before=($(ticks $light) $(ticks $heavy)); sleep 3
echo $(($(ticks $light) - (before[0]))) $(($(ticks $heavy) - (before[1])))
rm /run/spin`, rankPID(light), rankPID(heavy))), &lightTicks, &heavyTicks)
		m.must(err)
		// Without weights the ratio is 1. The conversion of MHz to a weight is not linear.
		if ratio := heavyTicks / lightTicks; !(ratio > 2.5 && ratio < 7) {
			m.Errorf("gangs of 500 and 2500 MHz got %v and %v ticks of one CPU, want a ratio between 2.5 and 7", lightTicks, heavyTicks)
		}
		m.awaitState(light, client.Succeeded)
		m.awaitState(heavy, client.Succeeded)
	})

	m.subtest("cores and processes", func(m machine) {
		id := m.startCountingGang("cores", "jobspec", "cores = 1")
		// The VM has one CPU, so pinning has no visible effect. Check cpuset.cpus instead, which is empty by default.
		if cpus := m.cgroupFile(id, "cpuset.cpus"); cpus != "0" {
			m.Errorf("cpuset.cpus is %q, want the reserved core 0", cpus)
		}
		if limit := m.cgroupFile(id, "pids.max"); limit != "16384" {
			m.Errorf("pids.max is %q, want the default for one GPU", limit)
		}
		m.finishCountingGang(id)
	})

	m.subtest("process limit", func(m machine) {
		const limit = 40
		m.run(fmt.Sprintf(`sed -i '/^plugin "gangd-driver"/,$s/^  config {/&\nmax_processes_per_gpu = %d/' /etc/nomad.d/gangd.hcl`, limit))
		defer m.restartNomad()
		defer m.run("sed -i /^max_processes_per_gpu/d /etc/nomad.d/gangd.hcl")
		m.restartNomad()
		id := m.submitScript("forks", "jobspec", `exec python3 -c '
import os, time
for started in range(200):
    try:
        if os.fork() == 0:
            time.sleep(600)
    except BlockingIOError:
        exit(f"refused after {started} forks")'`, "infra_retries = 0")
		m.requireText("the reason", m.awaitState(id, client.Failed).Why, "max_processes_per_gpu")
		if forks := m.lastNumber(m.awaitLog(id, "refused"), `refused after (\d+) forks`); forks < limit/2 || forks >= limit {
			m.Errorf("the gang started %d processes, want at least %d and fewer than the limit of %d", forks, limit/2, limit)
		}
	})
}

// testParking switches a lane between three models of 100 MiB. All three fit in the lane's memory at first. When the
// rank then leaks memory, the lane must evict a parked model instead of being OOM-killed.
func testParking(m machine) {
	m.run(`sed -e 's/^job "ddim"/job "parking"/' -e 's/memory = 2048 + var.park_mib/memory = 420/' \
	/usr/share/gangd/jobspecs/ddim/ddim.nomad.hcl | nomad job run -var park_mib=320 -var 'args=["-model-mib", "100"]' -`)
	defer m.run("nomad job stop -purge -detach parking")
	lane := ""
	render := func(model, fault string) client.LaneParking {
		g := m.awaitState(m.submit("render", fmt.Sprintf(`template = "parking"
model = %q
params = {
steps = 4, step_ms = 1000, frames = 1, clips = 1, width = 64, height = 64
%s
}`, model, fault)), client.Succeeded)
		m.requireUndisturbed(g)
		if lane != "" && g.Members[0].Lane != lane {
			m.Fatalf("model %s ran in lane %s instead of %s", model, g.Members[0].Lane, lane)
		}
		lane = g.Members[0].Lane
		return m.awaitNode("reports its models", func(n client.NodeStatus) bool { return len(n.Parking) == 1 && n.Parking[0].Active == model }).Parking[0]
	}
	render("a", "")
	render("b", "")
	if p := render("c", ""); len(p.Parked) != 2 {
		m.Fatalf("the lane holds %+v, want two parked models", p)
	}
	charged, err := strconv.Atoi(m.run(`cat "/sys/fs/cgroup$(cut -d: -f3 /proc/$(pgrep -x gangd-ddim)/cgroup)/memory.current"`))
	m.must(err)
	if charged < 300<<20 {
		m.Errorf("the lane's cgroup is charged %d bytes, which is less than its models", charged)
	}

	// The first leak brings the lane near its limit, and the second fits only after an eviction.
	render("c", "leak = { rank = 0, step = 1, mb = 85 }")
	m.awaitNode("has evicted a model", func(n client.NodeStatus) bool { return len(n.Parking) == 1 && len(n.Parking[0].Parked) < 2 })
	render("c", "leak = { rank = 0, step = 1, mb = 60 }")
}
