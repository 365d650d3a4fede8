package vm

import (
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

func testNFSOutage(m machine) {
	const (
		saving  = `checkpoint { every = "3s" }`
		storeUp = `curl -fsS -H "Authorization: Bearer $(<$GANGD_TOKEN_FILE)" $GANGD_ADDR/metrics | grep -x 'gangd_blob_store_up `
		// commandLimit is the time limit of a command. It allows for the start of the CLI on an emulated CPU.
		commandLimit = 15 * time.Second
	)
	cancelled := m.startCountingGang("cancelled", "jobspec", saving)
	survivor := m.startCountingGang("survivor", "jobspec", saving)
	for _, id := range []string{cancelled, survivor} {
		m.awaitGang(id, "has a checkpoint", func(g client.Gang) bool { return g.LatestCheckpoint() != nil })
	}

	m.run("systemctl stop nfs-server")
	m.Cleanup(func() { m.run("systemctl start nfs-server") })
	checkCommands := func() {
		m.requireWithin(commandLimit, "doctor", func() { m.requireText("doctor", m.run("! gangd doctor"), "blob", "/mnt/shared/gangd") })
		m.requireWithin(commandLimit, "logs", func() { m.requireText("logs", m.run("! gangd logs "+survivor), "blob store") })
		m.requireWithin(commandLimit, "status", func() { m.requireText("status", m.run("gangd status; gangd status "+survivor), survivor, "running") })
		m.requireWithin(commandLimit, "the metric", func() { m.retryUntilSuccess(storeUp + "0'") })
	}
	checkCommands()

	lane := m.awaitState(cancelled, client.Running).Lanes[0].Lane // earlier subtests leave idle lanes
	m.requireWithin(30*time.Second, "the cancel", func() {
		m.run("gangd cancel " + cancelled)
		m.awaitState(cancelled, client.Cancelled)
		m.awaitNode("has freed the GPU", func(n client.NodeStatus) bool {
			return !slices.ContainsFunc(n.GPUs, func(g client.GPUStatus) bool { return !g.Healthy || g.Lane == lane })
		})
	})

	m.requireWithin(30*time.Second, "stopping the agent", func() { m.run("systemctl stop gangd") })
	if result := m.run("systemctl show --property Result --value gangd"); result != "success" {
		m.Errorf("the agent ended with the result %q, want success", result)
	}
	m.requireWithin(time.Minute, "starting the agent", func() {
		m.run("systemctl start gangd")
		m.awaitState(survivor, client.Running)
	})
	checkCommands()

	m.run("systemctl start nfs-server")
	m.retryUntilSuccess(storeUp + "1'")
	before := m.awaitState(survivor, client.Running).LatestCheckpoint().Step
	m.awaitGang(survivor, "saves again", func(g client.Gang) bool { return g.LatestCheckpoint().Step > before })
	m.requireUndisturbed(m.finishCountingGang(survivor))
	m.awaitLog(cancelled, "attempt 1 saved")
	if q, err := call(m.api.Quarantine); err != nil || len(q.GPUs) > 0 {
		m.Errorf("Quarantine = %+v, %v; want no GPU", q, err)
	}
}

// testWritersWithoutAgent pauses two gangs on NFS. Only the one that holds a lock there is restarted.
func testWritersWithoutAgent(m machine) {
	const attributes = "checkpoint { every = \"1h\" }\nlost_after = \"15s\"\ninfra_retries = 0"
	m.registerOnNFS()
	paused := m.startCountingGang("paused", "on-nfs", attributes)
	locking := m.submitScript("locking", "on-nfs", `exec 9>$GANGD_CHECKPOINT_DIR/job.lock
flock 9
echo "attempt $GANGD_ATTEMPT has the lock"
exec sleep 4321`, attributes)
	m.awaitLog(locking, "attempt 1 has the lock")
	m.retryUntilSuccess("pgrep -xf 'sleep 4321'")

	m.run("systemctl stop gangd")
	m.Cleanup(func() { m.run("systemctl start gangd") })
	m.retryUntilSuccess("! pgrep -xf 'sleep 4321'")
	m.retryUntilSuccess("grep -rqx --include cgroup.freeze 1 /sys/fs/cgroup")
	m.run("systemctl start gangd")

	m.awaitLog(locking, "attempt 2 has the lock")
	m.requireUndisturbed(m.finishCountingGang(paused))
}

const printServerCopy = `echo "the server has $(cat /srv/export/late)"`

// startMappedWriter starts a gang that dirties a mapped page of a file on NFS once /run/write exists, and then sleeps.
func (m machine) startMappedWriter(template string) string {
	m.run("install -m 666 /dev/null /mnt/shared/late; rm -f /run/write")
	// The mapping has no descriptor, whose close would flush it.
	id := m.submitScript("late", template, `[ $GANGD_ATTEMPT = 1 ] || { `+printServerCopy+`; exit; }
printf ... >/mnt/shared/late
exec python3 -uc '
import ctypes, os, time
mmap = ctypes.CDLL(None).mmap
mmap.restype = ctypes.c_void_p
with open("/mnt/shared/late", "r+b") as f:
    page = mmap(None, 3, 3, 1, f.fileno(), ctypes.c_long(0))
print("mapped", ctypes.string_at(page, 3))
while not os.path.exists("/run/write"):
    time.sleep(0.2)
ctypes.memmove(page, b"old", 3)
time.sleep(4321)'`, "checkpoint { every = \"1h\" }\nlost_after = \"15s\"")
	m.awaitLog(id, "mapped")
	return id
}

// testCancelWithoutServer cancels a gang that has a write in the page cache, while the file server is stopped.
func testCancelWithoutServer(m machine) {
	id := m.startMappedWriter("jobspec")
	m.Cleanup(func() { m.run("systemctl start nfs-server") })
	m.run("systemctl stop nfs-server; touch /run/write; sleep 2")
	m.requireWithin(30*time.Second, "the cancel", func() {
		m.run("gangd cancel " + id)
		m.awaitState(id, client.Cancelled)
	})

	// This gang uploads no files, because the blob store is on the stopped server.
	foreign := m.submit("foreign", `template = "jobspec"
command = "bash"
args = ["-c", "sleep 4322"]
tenant = "second"`)
	m.awaitState(foreign, client.Running)
	m.retryUntilSuccess("{ gangd doctor || true; } | grep 'mount /mnt/shared: it does not respond'")
	m.run("gangd cancel " + foreign)
	m.awaitState(foreign, client.Cancelled)

	m.run("systemctl start nfs-server")
	m.retryUntilSuccess("sync; grep old /srv/export/late")
}

// cutOff disconnects the node from the leader and the file server, with a write in its page cache. It returns a
// function that restores the link.
func (m machine) cutOff() (reconnect func()) {
	const linkRule = "pref 1 ipproto tcp dport 4751 unreachable"
	m.Cleanup(func() { m.run("systemctl start nfs-server; ip rule del " + linkRule + " || true") })
	m.run("systemctl stop nfs-server; touch /run/write; ip rule add pref 2 lookup local && ip rule del pref 0 || true; ip rule add " + linkRule)
	return func() { m.run("ip rule del " + linkRule) }
}

// testLostNodeByDefault checks that the next attempt is placed although the node has not flushed.
func testLostNodeByDefault(m machine) {
	m.registerOnNFS()
	id := m.startMappedWriter("on-nfs")
	reconnect := m.cutOff()
	m.awaitState(id, client.Queued)
	reconnect()
	m.awaitGang(id, "is placed again", func(g client.Gang) bool { return g.Attempt > 1 })
	m.requireText("the file on the server", m.run("cat /srv/export/late"), "...")

	m.run("systemctl start nfs-server")
	if warning := m.awaitState(id, client.Succeeded).OutputWarning; warning != "" {
		m.Errorf("the gang has the warning %q, want none", warning)
	}
	m.run("sync")
}

// testLostWriterWait checks that a tier can make the next attempt see the late write. The leader returns before the
// file server.
func testLostWriterWait(m machine) {
	m.run(`sed -i '/^tier "production"/a lost_writer_wait = "1h"' /etc/gangd.d/policy.hcl; systemctl reload gangd`)
	m.Cleanup(func() { m.run("sed -i /^lost_writer_wait/d /etc/gangd.d/policy.hcl; systemctl reload gangd") })
	id := m.startMappedWriter("jobspec")
	reconnect := m.cutOff()
	held := func(g client.Gang) bool { return g.Attempt == 1 && strings.Contains(g.Reason, "lost_writer_wait") }
	m.awaitGang(id, "is held", held)
	reconnect()
	m.retryUntilSuccess("! pgrep -f '^python3 -uc'")
	time.Sleep(25 * time.Second) // long enough for the node to send its list of lanes again
	m.awaitGang(id, "is still held", held)
	m.requireText("the file on the server", m.run("cat /srv/export/late"), "...")
	m.requireText("doctor", m.run("! gangd doctor"), "gangd release -force "+id)
	m.Log(m.run("gangd status " + id))

	m.run("systemctl start nfs-server")
	m.awaitLog(id, "the server has old")
	m.awaitState(id, client.Succeeded)
}
