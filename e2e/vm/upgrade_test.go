package vm

import (
	"strings"

	"github.com/gangd/gangd/gangd/client"
)

// testUpgrade starts a new cluster from the previous release, and follows docs/operate/upgrade.md.
func testUpgrade(m machine) {
	installed := m.run("cat /root/installed")
	m.install(*releaseDeb, "Verify")
	m.awaitNode("is ready", func(n client.NodeStatus) bool { return n.State == "ready" })
	upgradeBusyHost(m)
	m.registerJobspec() // for later tests in a kept VM
	m.run("echo " + installed + " >/root/installed")
}

const upgradedGang = "cpu = 100\nmemory = \"256MiB\"\ncheckpoint { every = \"5s\" }\ninfra_retries = 0"

func (m machine) upgradePackage() {
	old := m.awaitNode("is ready", func(n client.NodeStatus) bool { return n.State == "ready" }).Plugin
	m.uploadPackage(*currentDeb)
	m.run("sudo apt-get install -y ./gangd_*.deb; systemctl daemon-reload; systemctl restart gangd")
	m.retryUntilSuccess("curl -fsS $GANGD_ADDR/readyz")
	m.restartNomad()
	m.awaitNode("runs the new plugin", func(n client.NodeStatus) bool { return n.Plugin != old && strings.Contains(*currentDeb, n.Plugin) })
	m.run("systemctl is-active gangd-shutdown")
}

// upgradeBusyHost upgrades, removes and reinstalls the package, and requires that a gang keeps running.
func upgradeBusyHost(m machine) {
	id := m.startCountingGang("upgraded", "jobspec", upgradedGang)
	rank := m.run("echo " + rankPID(id))
	m.upgradePackage()

	m.Log("removing and installing the package stops only the agent")
	m.run("dpkg --remove gangd; ! systemctl is-active gangd-shutdown")
	m.run("dpkg --install gangd_*.deb; systemctl enable --now gangd; systemctl is-active gangd-shutdown")

	before := m.awaitGang(id, "has a checkpoint", func(g client.Gang) bool { return g.LatestCheckpoint() != nil }).LatestCheckpoint().Step
	m.awaitGang(id, "saves under the new agent", func(g client.Gang) bool { return g.LatestCheckpoint().Step > before })
	if now := m.run("echo " + rankPID(id)); now != rank || rank == "" {
		m.Errorf("the rank was process %q, and is now %q", rank, now)
	}
	m.requireUndisturbed(m.finishCountingGang(id))
}
