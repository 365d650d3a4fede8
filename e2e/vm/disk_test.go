package vm

import (
	"github.com/gangd/gangd/gangd/client"
)

func testFullDisk(m machine) {
	m.run("rm -f /run/fill /run/write")
	hog := m.submitScript("hog", "jobspec", `
if [[ -e $GANGD_CHECKPOINT_DIR/state ]]; then echo "resumed $(<"$GANGD_CHECKPOINT_DIR/state")"; exit; fi
trap 'echo "with its state" >"$GANGD_CHECKPOINT_DIR/state"' USR1
until [[ -e /run/fill ]]; do sleep 1; done
cat /dev/zero >"$TMPDIR/zeros"
while :; do sleep 1; done`, "tenant = \"hog\"\ninfra_retries = 0\ncheckpoint { every = \"5s\" }")
	victim := m.submitScript("victim", "jobspec", `
until [[ -e /run/write ]]; do sleep 0.2; done
head -c 200M /dev/zero >"$TMPDIR/data"`, "tenant = \"victim\"\ninfra_retries = 0")
	bystander := m.startCountingGang("bystander", "jobspec", `tenant = "bystander"`)
	m.awaitState(victim, client.Running)
	m.awaitGang(hog, "has a checkpoint", func(g client.Gang) bool { return g.LatestCheckpoint() != nil })

	m.Log("a tenant fills the disk")
	m.run("touch /run/fill")
	failed := m.awaitState(hog, client.Failed)
	if a := failed.EndedAttempt(); failed.Attempt != 1 || a.Failure != "disk_exceeded" || failed.LatestCheckpoint() == nil {
		m.Errorf("the hog has the attempts %+v and the checkpoints %+v, want one attempt that failed with disk_exceeded, and a checkpoint", failed.Attempts, failed.Checkpoints)
	}
	m.requireText("the reason", failed.Why, "disk", "ephemeral_disk")
	m.awaitHealthy()

	// gangd cannot relieve this pressure, so it lasts, and everything else can be checked without a race.
	m.Log("something else fills the disk")
	m.run(`fallocate -l $(($(df --output=avail -k /srv/alloc | tail -n 1) - 20000))K /srv/alloc/foreign`)
	m.Cleanup(func() { m.run("rm -f /srv/alloc/foreign") })
	m.awaitNode("is under disk pressure", func(n client.NodeStatus) bool { return n.State == "unhealthy" && n.FailedCheck == "disk" })
	m.requireText("doctor", m.run("! gangd doctor"), "vm", "/srv/alloc")
	late := m.submitScript("late", "jobspec", "true", "")
	m.run("touch /run/write")
	m.awaitGang(victim, "is requeued", func(g client.Gang) bool { return g.State == client.Queued })
	if g := m.awaitState(late, client.Queued); g.Attempt != 0 {
		m.Errorf("a gang was placed on the full node: %+v", g.Attempts)
	}

	m.run("rm /srv/alloc/foreign")
	m.awaitState(late, client.Succeeded)
	if g := m.awaitState(victim, client.Succeeded); g.Attempts[0].Failure != "disk_full" { // the victim has no retries, so its success shows that the failure spent none
		m.Errorf("the victim has the attempts %+v, want the first to fail with disk_full", g.Attempts)
	}
	m.requireUndisturbed(m.finishCountingGang(bystander))
	m.awaitLog(m.run("gangd rerun -detach -resume "+hog+" 2>/dev/null"), "resumed with its state")
}
