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

// rollingUpgrade restarts each process of the cluster in turn, gangd's with a new build, while gangs keep arriving.
// No attempt may fail.
func rollingUpgrade(t *testing.T, c *testCluster) {
	next := c.nextBuild()
	x := newChaos(c, nil)
	x.underLoad(func() {
		x.restartAndSettle("consul")
		for i := range *chaosServers {
			x.restartAndSettle(fmt.Sprint("server-", i))
		}
		for _, plugin := range []string{"gangd-device", "gangd-driver"} {
			must(t, os.Rename(filepath.Join(next, plugin), filepath.Join(c.dir, "plugins", plugin)))
		}
		for i := range chaosClients {
			name := fmt.Sprint("client-", i)
			x.restartAndSettle(name)
			x.eventually(waitTimeout, name+" has the new driver plugin", func() string {
				if n := x.node(name); n.Plugin != nextVersion {
					return fmt.Sprintf("it has %s, and is %s: %s", n.Plugin, n.State, n.Why)
				}
				return x.notReadyReason(name)
			})
		}
		for i := range chaosAgents {
			x.upgradeAgent(fmt.Sprint("gangd-", i), next)
		}
	})
	if x.failures > 0 {
		t.Errorf("%d attempts failed, though nothing did", x.failures)
	}
	x.awaitIdle(2 * waitTimeout)
	x.requireChargedOnce()
}

// restartAndSettle restarts an agent, and waits until a few more gangs have ended.
func (x *chaos) restartAndSettle(name string) {
	x.agent("stop", name)
	x.agent("start", name)
	before := x.ended.Load()
	x.eventually(waitTimeout, "gangs go on after "+name+" was started anew", func() string {
		if n := x.ended.Load() - before; n < 3 {
			return fmt.Sprintf("%d have ended since", n)
		}
		return ""
	})
}

// nextBuild builds gangd and its plugins as nextVersion, and returns their directory.
func (c *testCluster) nextBuild() string {
	c.t.Helper()
	dir := filepath.Join(c.dir, "next")
	for command, of := range map[string]string{"gangd": "./gangd", "gangd-device": "./plugins/device", "gangd-driver": "./plugins/driver"} {
		build := exec.Command("go", "build", "-buildvcs=false", "-ldflags=-X main.version="+nextVersion, "-o", filepath.Join(dir, command), of)
		build.Dir = c.root
		if out, err := build.CombinedOutput(); err != nil {
			c.t.Fatalf("build %s: %v\n%s", command, err, out)
		}
	}
	return dir
}

// upgradeAgent restarts a gangd agent from the binary in another directory.
func (x *chaos) upgradeAgent(name, dir string) {
	x.t.Helper()
	launch := filepath.Join(x.dir, name, "launch") // agent.sh's file, with the lines kind, directory and address
	text, err := os.ReadFile(launch)
	must(x.t, err)
	lines := strings.Split(string(text), "\n")
	lines[1] = dir
	must(x.t, os.WriteFile(launch, []byte(strings.Join(lines, "\n")), 0o644))
	x.restartAndSettle(name)
	runs, err := os.Readlink(fmt.Sprintf("/proc/%s/exe", x.agent("pid", name)))
	must(x.t, err)
	if runs != filepath.Join(dir, "gangd") {
		x.t.Errorf("%s runs %s", name, runs)
	}
}
