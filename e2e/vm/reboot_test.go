package vm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

// restartNomad restarts Nomad, and returns when the new driver plugin has reached the agent. It first lets Nomad
// record the end of closed lanes: version 1.6 would otherwise reserve their cores forever, and the VM has only one.
func (m machine) restartNomad() {
	m.await("Nomad has recorded the end of all closed lanes", func() error {
		cluster, err := call(func(ctx context.Context) (client.Cluster, error) { return m.api.Cluster(ctx) })
		if err != nil {
			return err
		}
		allocations := m.run(`curl -fsS -G $NOMAD_ADDR/v1/allocations --data-urlencode 'filter=ClientStatus == "running"' | grep -o '"JobID":"gangd[^"]*"' || true`)
		for job := range strings.FieldsSeq(allocations) {
			i := slices.IndexFunc(cluster.Nodes[0].GPUs, func(g client.GPUStatus) bool { return g.Lane != "" && strings.Contains(job, g.Lane) })
			if i < 0 {
				return fmt.Errorf("%s is running without a lane", job)
			}
			if id := cluster.Nodes[0].GPUs[i].Gang; id != "" {
				if g, err := call(func(ctx context.Context) (client.Gang, error) { return m.api.Gang(ctx, id) }); g.State != client.Running {
					return fmt.Errorf("%s is running, and its gang is %s (%v)", job, g.State, err)
				}
			}
		}
		return nil
	})
	m.run("systemctl restart nomad")
	m.retryUntilSuccess(`nomad node status -self -json | grep '"Status": "ready"' && pgrep -x gangd-driver`)
	m.awaitHealthy()
}

// reboot reboots the VM. The shutdown must finish within limit, unmount everything, and leave no lane for systemd to kill.
func (m machine) reboot(limit time.Duration) {
	const bootID = "cat /proc/sys/kernel/random/boot_id"
	previous := m.run(bootID)
	seen := len(m.read("console"))
	began := m.seconds(m.run("read -r up _ </proc/uptime; echo $up"))
	_, _ = m.try("systemctl reboot") // the connection may end first
	m.await("the VM restarts", func() error {
		if !strings.Contains(m.read("console")[seen:], "reboot: Restarting system") {
			return errors.New("the VM is still shutting down")
		}
		return nil
	})
	console := m.read("console")[seen:]
	took := time.Duration(m.lastNumber(console, `\[ *(\d+)\.\d+\] reboot: Restarting system`))*time.Second - began
	m.Logf("the shutdown took %v", took)
	if took > limit {
		m.Errorf("the shutdown should take at most %v", limit)
	}
	m.onHost("sh", "-c", `"$0" -O exit || true`, m.path("ssh")) // the shared connection is dead
	m.retryUntilSuccess(fmt.Sprintf("[[ $(%s) != %s ]]", bootID, previous))
	m.Log(m.run("journalctl --boot -1 --unit gangd-shutdown --output short-monotonic"))
	for _, trouble := range []string{"Failed unmounting", "Waiting for process", "failed to drain"} {
		if log := console + m.run("journalctl --boot -1 --unit gangd-shutdown --unit '*.mount'"); strings.Contains(log, trouble) {
			m.Errorf("the shutdown logged %q:\n%s", trouble, log)
		}
	}
}

func (m machine) registerOnNFS() {
	m.run(`install -d -m 711 /mnt/shared/checkpoints
sed -e 's/^job "jobspec"/job "on-nfs"/' -e 's,checkpoint_layout = "merged",checkpoint_dir = "/mnt/shared/checkpoints",' \
	/usr/share/gangd/jobspecs/jobspec/jobspec.nomad.hcl | nomad job run -var cpu_per_gpu=100 -var memory_per_gpu=128 -`)
}

func testReboot(m machine) {
	// No periodic save is due during the test, and any charged failure ends a gang.
	const saving = "checkpoint { every = \"1h\" }\ninfra_retries = 0"
	m.registerOnNFS()
	savers := []string{m.startCountingGang("in-store", "jobspec", saving), m.startCountingGang("on-nfs", "on-nfs", saving)}
	all := append([]string{m.startCountingGang("unsaved", "jobspec", "infra_retries = 0")}, savers...)

	keepers := m.run("pgrep -x gangd-keeper")
	if len(strings.Fields(keepers)) != len(all) {
		m.Errorf("the processes called gangd-keeper are %q, want one for each gang", keepers)
	}
	m.run("systemctl restart gangd-shutdown")
	m.restartNomad()
	if after := m.run("pgrep -x gangd-keeper"); after != keepers {
		m.Errorf("restarts changed the keepers from %q to %q", keepers, after)
	}
	reached := make(map[string]int)
	for _, id := range all {
		m.requireUndisturbed(m.awaitState(id, client.Running))
		reached[id] = m.lastNumber(m.awaitLog(id, "reached"), `reached (\d+)`)
	}

	m.reboot(time.Minute)
	for _, id := range all {
		m.awaitLog(id, "attempt 2 starts")
		if g := m.awaitState(id, client.Running); g.Attempt != 2 || g.Failures != 0 || g.Attempts[0].Cause != "shutdown" {
			m.Errorf("%s has spent %d retries in the attempts %+v, want a restart after the shutdown without a retry", id, g.Failures, g.Attempts)
		}
	}
	for _, id := range savers {
		saved := m.lastNumber(m.run("gangd logs -attempt 1 "+id), `saved (\d+)`)
		if resumed := m.lastNumber(m.run("gangd logs "+id), `starts at (\d+)`); saved < reached[id] || resumed != saved {
			m.Errorf("%s reached %d before the reboot, saved %d, and resumed at %d", id, reached[id], saved, resumed)
		}
	}
	for _, id := range all {
		m.finishCountingGang(id)
	}
}

// testRebootWithoutAgent reboots while no agent can request a save, so the lane is stopped at the configured limit.
func testRebootWithoutAgent(m machine) {
	m.registerOnNFS()
	id := m.startCountingGang("alone", "on-nfs", "checkpoint {}")
	m.write("/run/systemd/system/gangd-shutdown.service.d/limit.conf", "[Service]\nEnvironment=GANGD_SHUTDOWN_TIMEOUT=10s")
	m.run("systemctl daemon-reload; systemctl stop gangd")
	m.reboot(time.Minute)
	m.requireText("the journal", m.run("journalctl --boot -1 --unit gangd-shutdown"), id, "has not left in time")
	m.awaitLog(id, "attempt 2 starts")
	m.Logf("attempts: %+v", m.finishCountingGang(id).Attempts)
}
