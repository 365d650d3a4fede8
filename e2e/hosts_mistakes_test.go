package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// mistakeDuration is how long the operator takes to act on an agent's advice.
const mistakeDuration = 5 * time.Second

// testMistypedPrefix restarts the follower with a different consul.prefix. That agent finds the lock free under its
// prefix, sees the real leader's lanes in Nomad, and is listed in the catalog from which nodes choose an agent. It
// must not harm the running gangs.
func (c hostCluster) testMistypedPrefix() {
	survivors := c.startSurvivors()
	leader, follower := c.findLeader()
	c.target.Store(leader)
	config := filepath.Join(follower.dir, "gangd.hcl")
	correct := c.readText(config)
	reconfigure := func(text string) {
		follower.stop(c.t, "gangd", syscall.SIGTERM)
		must(c.t, os.WriteFile(config, []byte(text), 0o644))
		follower.start(c.t, "gangd")
	}
	awaitAdvice := c.expectAdvice("consul.prefix", follower)
	reconfigure(correct + `consul { prefix = "gangd-prod" }`)
	defer reconfigure(correct)
	awaitAdvice()

	// Without its leader, a node tries every agent in the catalog.
	c.workers[0].cut(c.t, []*host{leader})
	time.Sleep(2 * mistakeDuration)
	c.restore()
	c.requireUnharmed(survivors)
}

// testEmptyConsul replaces the Consul server, and restores its snapshot only after an agent has found it empty.
func (c hostCluster) testEmptyConsul() {
	survivors := c.startSurvivors()
	snapshot := filepath.Join(c.t.TempDir(), "backup.snap")
	c.run("consul", "snapshot", "save", snapshot)
	awaitAdvice := c.expectAdvice("consul snapshot restore", c.agents...)
	c.server.stop(c.t, "consul", syscall.SIGKILL)
	must(c.t, os.RemoveAll(filepath.Join(c.server.dir, "consul")))
	c.server.start(c.t, "consul")
	awaitAdvice()
	time.Sleep(mistakeDuration)
	c.run("consul", "snapshot", "restore", snapshot)
	c.restore()
	c.requireUnharmed(survivors)
}

// expectAdvice returns a function that waits until one of the agents has logged a new warning or error with the text.
func (c hostCluster) expectAdvice(text string, agents ...*host) (wait func()) {
	logOffsets := make(map[*host]int)
	for _, h := range agents {
		logOffsets[h] = len(c.readText(h.logFile("gangd")))
	}
	return func() {
		c.t.Helper()
		c.poll(waitTimeout, "an agent logs advice", func() string {
			for _, h := range agents {
				for line := range strings.Lines(c.readText(h.logFile("gangd"))[logOffsets[h]:]) {
					if strings.Contains(line, text) && (strings.Contains(line, "[WARN]") || strings.Contains(line, "[ERROR]")) {
						c.t.Log(line)
						return ""
					}
				}
			}
			return "no warning mentions " + text
		})
	}
}
