package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// nextVersion is the version of the build that replaces the one under test.
const nextVersion = "99.0.0"

// testRollingUpgrade restarts each process of the cluster in turn while gangs keep arriving. gangd's own processes
// restart with a new build. No attempt may fail.
func testRollingUpgrade(t *testing.T, c *testCluster) {
	next := c.nextBuild()
	ch := newChaos(c, nil)
	ch.underLoad(func() {
		ch.restartAndSettle("consul")
		for i := range *chaosServers {
			ch.restartAndSettle(fmt.Sprint("server-", i))
		}
		for _, plugin := range []string{"gangd-device", "gangd-driver"} {
			must(t, os.Rename(filepath.Join(next, plugin), filepath.Join(c.dir, "plugins", plugin)))
		}
		for i := range chaosClients {
			name := fmt.Sprint("client-", i)
			ch.restartAndSettle(name)
			ch.eventually(waitTimeout, name+" has the new driver plugin", func() string {
				if n := ch.node(name); n.Plugin != nextVersion {
					return fmt.Sprintf("the node has version %s, and is %s: %s", n.Plugin, n.State, n.Why)
				}
				return ch.notReadyReason(name)
			})
		}
		for i := range chaosAgents {
			ch.upgradeAgent(fmt.Sprint("gangd-", i), next)
		}
	})
	if ch.failures > 0 {
		t.Errorf("%d attempts failed during the upgrade, want none", ch.failures)
	}
	ch.awaitIdle(2 * waitTimeout)
	ch.requireChargedOnce()
}

// restartAndSettle restarts an agent, and waits until a few more gangs have ended.
func (ch *chaos) restartAndSettle(name string) {
	ch.controlAgent("stop", name)
	ch.controlAgent("start", name)
	before := ch.ended.Load()
	ch.eventually(waitTimeout, "gangs keep finishing after "+name+" was restarted", func() string {
		if n := ch.ended.Load() - before; n < 3 {
			return fmt.Sprintf("%d gangs have ended since the restart", n)
		}
		return ""
	})
}

// nextBuild builds gangd and its plugins as nextVersion, and returns their directory.
func (c *testCluster) nextBuild() string {
	c.t.Helper()
	dir := filepath.Join(c.dir, "next")
	for command, pkg := range map[string]string{"gangd": "./gangd", "gangd-device": "./plugins/device", "gangd-driver": "./plugins/driver"} {
		build := exec.Command("go", "build", "-buildvcs=false", "-ldflags=-X main.version="+nextVersion, "-o", filepath.Join(dir, command), pkg)
		build.Dir = c.root
		if out, err := build.CombinedOutput(); err != nil {
			c.t.Fatalf("build %s: %v\n%s", command, err, out)
		}
	}
	return dir
}

// upgradeAgent restarts a gangd agent from the binary in another directory.
func (ch *chaos) upgradeAgent(name, dir string) {
	ch.t.Helper()
	launch := filepath.Join(ch.dir, name, "launch") // agent.sh's file, with the lines kind, directory and address
	text, err := os.ReadFile(launch)
	must(ch.t, err)
	lines := strings.Split(string(text), "\n")
	lines[1] = dir
	must(ch.t, os.WriteFile(launch, []byte(strings.Join(lines, "\n")), 0o644))
	ch.restartAndSettle(name)
	executable, err := os.Readlink(fmt.Sprintf("/proc/%s/exe", ch.controlAgent("pid", name)))
	must(ch.t, err)
	if executable != filepath.Join(dir, "gangd") {
		ch.t.Errorf("%s runs %s, want the new build", name, executable)
	}
}
