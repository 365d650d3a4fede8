package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

// powerOff stops all processes of a node before it kills any, so that none can report another's exit.
func (c *testCluster) powerOff(node string) {
	all := withDescendants(c.processesOf(node))
	for _, signal := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGKILL} {
		for _, p := range all {
			_ = syscall.Kill(p.pid, signal) // the process may have exited
		}
	}
	c.killNode(node) // kills any process that was started meanwhile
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

// bootScript boots a simulated node. Its arguments are the cluster's directory and the node's name. As after a
// reboot, the node gets a new boot ID. It also loses the driver's state, which is under /run on a real host.
const bootScript = `
terraform/dev/cluster.sh sweep "$1" "$2"
rm -rf "$1/$2/state"
cat /proc/sys/kernel/random/uuid >"$1/$2/boot_id"
exec unshare --mount sh -ec '
  mount --bind "$1/$2/boot_id" /proc/sys/kernel/random/boot_id
  exec terraform/dev/agent.sh start "$1" "$2"' boot "$1" "$2"
`

// erasePluginPIDs erases the PIDs of plugins and log monitors from a dead Nomad client's state. If Nomad 1.6 cannot
// reattach to a plugin, it kills the recorded PID, which after some minutes may belong to any process on the host.
// Renaming the field, in JSON and in MessagePack, keeps the size of the records, so the database stays valid.
func (c *testCluster) erasePluginPIDs(node string) {
	c.t.Helper()
	path := filepath.Join(c.dir, node, "data/client/state.db")
	state, err := os.ReadFile(path)
	must(c.t, err)
	erased := strings.NewReplacer(`"Pid":`, `"Nil":`, "\xa3Pid", "\xa3Nil").Replace(string(state))
	if erased == string(state) {
		c.t.Fatalf("%s has no PIDs: its format has changed", path)
	}
	must(c.t, os.WriteFile(path, []byte(erased), 0o600))
}

// eraseDeadPluginPIDs is like erasePluginPIDs for a client that was only stopped. It keeps the PIDs of running log monitors.
func (c *testCluster) eraseDeadPluginPIDs(node string) {
	c.t.Helper()
	var running []string
	for _, p := range processes() {
		if strings.HasSuffix(p.cmdline, "nomad logmon") {
			running = append(running, fmt.Sprintf(`"Pid":%d`, p.pid))
		}
	}
	path := filepath.Join(c.dir, node, "data/client/state.db")
	state := regexp.MustCompile(`"Pid":\d+`).ReplaceAllStringFunc(c.readText(path), func(field string) string {
		if slices.Contains(running, field) {
			return field
		}
		return strings.Replace(field, "Pid", "Nil", 1)
	})
	must(c.t, os.WriteFile(path, []byte(strings.ReplaceAll(state, "\xa3Pid", "\xa3Nil")), 0o600))
}

// powerOn boots a node after powerOff, and returns when it is ready.
func (c *testCluster) powerOn(node string) {
	c.t.Helper()
	c.erasePluginPIDs(node)
	cmd := exec.Command("sh", "-ec", bootScript, "boot", c.dir, node)
	cmd.Dir = c.root
	if out, err := cmd.CombinedOutput(); err != nil {
		c.t.Fatalf("boot %s: %v\n%s", node, err, out)
	}
	c.eventually(waitTimeout, node+" is ready", func() string { return c.notReadyReason(node) })
}
