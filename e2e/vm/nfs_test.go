package vm

import (
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

func nfsOutage(m machine) {
	const (
		saving  = `checkpoint { every = "3s" }`
		storeUp = `curl -fsS $GANGD_ADDR/metrics | grep -x 'gangd_blob_store_up `
		// promptly allows for the start of the CLI on an emulated CPU.
		promptly = 15 * time.Second
	)
	cancelled, survivor := m.startCounter("cancelled", "jobspec", saving), m.startCounter("survivor", "jobspec", saving)
	for _, id := range []string{cancelled, survivor} {
		m.awaitGang(id, "has a checkpoint", func(g client.Gang) bool { return g.LatestCheckpoint() != nil })
	}

	m.run("systemctl stop nfs-server")
	m.Cleanup(func() { m.run("systemctl start nfs-server") })
	checkCommands := func() {
		m.within(promptly, "doctor", func() { m.wantText("doctor", m.run("! gangd doctor"), "blob", "/mnt/shared/gangd") })
		m.within(promptly, "logs", func() { m.wantText("logs", m.run("! gangd logs "+survivor), "blob store") })
		m.within(promptly, "status", func() { m.wantText("status", m.run("gangd status; gangd status "+survivor), survivor, "running") })
		m.within(promptly, "the metric", func() { m.awaitSuccess(storeUp + "0'") })
	}
	checkCommands()

	lane := m.awaitState(cancelled, client.Running).Lanes[0].Lane // earlier subtests leave idle ones
	m.within(30*time.Second, "the cancel", func() {
		m.run("gangd cancel " + cancelled)
		m.awaitState(cancelled, client.Cancelled)
		m.awaitNode("has freed the GPU", func(n client.NodeStatus) bool {
			return !slices.ContainsFunc(n.GPUs, func(g client.GPUStatus) bool { return !g.Healthy || g.Lane == lane })
		})
	})

	m.within(30*time.Second, "stopping the agent", func() { m.run("systemctl stop gangd") })
	if result := m.run("systemctl show --property Result --value gangd"); result != "success" {
		m.Errorf("the agent ended with the result %q", result)
	}
	m.within(time.Minute, "starting the agent", func() {
		m.run("systemctl start gangd")
		m.awaitState(survivor, client.Running)
	})
	checkCommands()

	m.run("systemctl start nfs-server")
	m.awaitSuccess(storeUp + "1'")
	before := m.awaitState(survivor, client.Running).LatestCheckpoint().Step
	m.awaitGang(survivor, "saves again", func(g client.Gang) bool { return g.LatestCheckpoint().Step > before })
	m.wantUndisturbed(m.finishCounter(survivor))
	m.awaitLog(cancelled, "attempt 1 saved")
	if q, err := call(m.api.Quarantine); err != nil || len(q.GPUs) > 0 {
		m.Errorf("quarantine: %+v, %v", q, err)
	}
}

// writersWithoutAgent pauses two gangs on NFS. Only the one that holds a lock there is restarted.
func writersWithoutAgent(m machine) {
	const attributes = "checkpoint { every = \"1h\" }\nlost_after = \"15s\"\ninfra_retries = 0"
	m.registerOnNFS()
	paused := m.startCounter("paused", "on-nfs", attributes)
	locking := m.submitScript("locking", "on-nfs", `exec 9>$GANGD_CHECKPOINT_DIR/job.lock
flock 9
echo "attempt $GANGD_ATTEMPT has the lock"
exec sleep 4321`, attributes)
	m.awaitLog(locking, "attempt 1 has the lock")
	m.awaitSuccess("pgrep -xf 'sleep 4321'")

	m.run("systemctl stop gangd")
	m.Cleanup(func() { m.run("systemctl start gangd") })
	m.awaitSuccess("! pgrep -xf 'sleep 4321'")
	m.awaitSuccess("grep -rqx --include cgroup.freeze 1 /sys/fs/cgroup")
	m.run("systemctl start gangd")

	m.awaitLog(locking, "attempt 2 has the lock")
	m.wantUndisturbed(m.finishCounter(paused))
}
