package e2e

import (
	"os/exec"
	"slices"
	"strconv"
	"syscall"
)

// powerOff stops all processes of a node before it kills any, so that none can report another's end.
//
// The Nomad client stays frozen until powerOn, so that its dead children keep their PIDs as zombies. A restarted
// Nomad 1.6 kills whatever has the PID of a plugin that it cannot reattach to, and PIDs are reused within minutes.
func (c *testCluster) powerOff(node string) {
	c.t.Helper()
	client, err := strconv.Atoi(c.agent("pid", node))
	must(c.t, err)
	must(c.t, syscall.Kill(client, syscall.SIGSTOP))
	c.eventually(patience, "all tasks of "+node+" are dead", func() string {
		others := slices.DeleteFunc(withDescendants(c.processesOf(node)), func(p process) bool { return p.pid == client })
		for _, signal := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGKILL} {
			for _, p := range others {
				_ = syscall.Kill(p.pid, signal) // it may have exited
			}
		}
		return missingUnless(len(others) == 0, "%d processes live", len(others))
	})
}

func withDescendants(family []process) []process {
	all := processes()
	for i := 0; i < len(family); i++ {
		for _, p := range all {
			if p.parent == family[i].pid && !slices.Contains(pids(family), p.pid) {
				family = append(family, p)
			}
		}
	}
	return family
}

// bootScript takes a node's data directory and name. As after a reboot, the node has a new boot ID, and the
// driver's state, which is under /run on a real host, is gone.
const bootScript = `
terraform/dev/cluster.sh sweep "$1" "$2"
rm -rf "$1/$2/state"
cat /proc/sys/kernel/random/uuid >"$1/$2/boot_id"
exec unshare --mount sh -ec '
  mount --bind "$1/$2/boot_id" /proc/sys/kernel/random/boot_id
  exec terraform/dev/agent.sh start "$1" "$2"' boot "$1" "$2"
`

// powerOn boots a node after powerOff, and returns when it is ready.
func (c *testCluster) powerOn(node string) {
	c.t.Helper()
	c.killNode(node)
	cmd := exec.Command("sh", "-ec", bootScript, "boot", c.dir, node)
	cmd.Dir = c.root
	if out, err := cmd.CombinedOutput(); err != nil {
		c.t.Fatalf("boot %s: %v\n%s", node, err, out)
	}
	c.eventually(patience, node+" is ready", func() string { return c.absent(node) })
}
