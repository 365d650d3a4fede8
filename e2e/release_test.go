package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/e2e/compat"
	"github.com/gangd/gangd/internal/gang"
)

// TestRelease starts a cluster with the released binaries and upgrades it under
// running gangs: first the agent, then the plugins. Finally it restores state
// that the release stored. Each step builds on the one before.
func TestRelease(t *testing.T) {
	t.Parallel()
	root, err := filepath.Abs("..")
	must(t, err)
	release := filepath.Join(root, ".bin/release")
	if _, err := os.Stat(filepath.Join(release, "gangd")); err != nil {
		t.Fatalf("%v: run make release-binaries", err)
	}
	c := start(t, options{base: 11200, clients: 2, vars: map[string]string{
		"bin_dir": release, "weights_cache": "false", "gpus_per_node": "4", "auth": "true", "protected": "500ms", "heartbeat_grace": "60s",
		"videos": filepath.Join(root, "e2e", fixtures, "cluster.hcl"),
	}})
	want := c.reaches(c.submit(upgradeGang(0)), 2*time.Minute, gang.Succeeded).Artifact.SHA256
	for _, step := range []struct {
		name string
		run  func(*testCluster)
	}{
		{"agent upgrade", (*testCluster).upgradeAgentFromRelease},
		{"preemption on released plugins", func(c *testCluster) { c.preemptAndResume(want) }},
		{"released CLI", (*testCluster).useReleasedCLI},
		{"plugin upgrade", func(c *testCluster) { c.upgradePluginsFromRelease(want) }},
		{"stored state", (*testCluster).restoreReleasedState},
	} {
		t.Run(step.name, func(t *testing.T) {
			c := c.with(t)
			t.Cleanup(c.cancelAll)
			step.run(c)
		})
	}
}

// upgradeGang spans both nodes. Its result does not depend on the step time.
func upgradeGang(step time.Duration) string {
	return gangFile("upgrade", "gpus = 6\ngpus_per_node = 3\ncheckpoint {}",
		fmt.Sprintf("steps = 30\nstep_ms = %d\nframes = 8\nclips = 2\nwidth = 64\nheight = 64", step.Milliseconds()))
}

// survives checks that a running gang keeps its processes and makes progress
// across an upgrade, and that it can be cancelled afterwards.
func (c *testCluster) survives(upgrade func()) {
	before := c.onTheWay(c.submit(strings.Replace(upgradeGang(300*time.Millisecond), "steps = 30", "steps = 1000", 1)))
	ranks := c.ranks(before)
	upgrade()
	step := c.onTheWay(before.ID).Progress.Step
	c.eventually(time.Minute, "a checkpoint after the upgrade", func() string {
		if s := c.status(before.ID); len(s.Saved) == 0 || s.Saved[0].Step <= step {
			return fmt.Sprintf("the gang is %s with checkpoints %v", s.State, s.Saved)
		}
		return ""
	})
	c.sameRanks(before, ranks)
	c.run("gangd", "cancel", string(before.ID))
	c.idle(time.Minute)
}

func (c *testCluster) upgradeAgentFromRelease() {
	viewer := c.viewerThatTheReleaseRejects()
	released := c.servedInterface()
	c.survives(func() {
		c.agent("stop", "gangd-0")
		launch := filepath.Join(c.dir, "gangd-0", "launch")
		text, err := os.ReadFile(launch)
		must(c.t, err)
		must(c.t, os.WriteFile(launch, []byte(strings.Replace(string(text), ".bin/release", ".bin", 1)), 0o644))
		c.agent("start", "gangd-0")
		c.awaitNodes()
	})
	if exe, err := os.Readlink("/proc/" + c.agent("pid", "gangd-0") + "/exe"); err != nil || filepath.Base(filepath.Dir(exe)) == "release" {
		c.t.Fatalf("the agent runs %s: %v", exe, err)
	}
	if _, err := viewer.Cluster(c.t.Context()); err != nil {
		c.t.Errorf("a viewer lists nodes after the upgrade: %v", err)
	}
	// The GPU gauges appear with the first sample after the nodes are known.
	c.eventually(time.Minute, "everything that the release served is still served", func() string {
		current := c.servedInterface()
		missing := slices.DeleteFunc(slices.Clone(released), func(item string) bool { return slices.Contains(current, item) })
		return strings.Join(missing, ", ")
	})
	c.t.Logf("compared %d routes, fields and metrics", len(released))
}

func (c *testCluster) awaitNodes() {
	c.eventually(time.Minute, "the agent leads and knows its nodes", func() string {
		// Until the agent has listed Nomad's nodes, it knows them by ID only.
		type node struct{ Name string }
		var known struct{ Nodes []node }
		err := c.get("/v1/cluster", &known)
		if !slices.Contains(known.Nodes, node{"client-0"}) || !slices.Contains(known.Nodes, node{"client-1"}) {
			return fmt.Sprintf("nodes %v, error %v", known.Nodes, err)
		}
		return c.absent("client-0") + c.absent("client-1")
	})
}

// servedInterface lists the agent's API, and its metrics with their types and labels.
func (c *testCluster) servedInterface() []string {
	_, document := c.resend(recordedExchange{Request: "GET /openapi.json"})
	items, err := compat.API(document)
	must(c.t, err)
	_, metrics := c.resend(recordedExchange{Request: "GET /metrics"})
	items = append(items, regexp.MustCompile(`# TYPE gangd_.*`).FindAllString(string(metrics), -1)...)
	labels := regexp.MustCompile(`(\w+)="`)
	for _, series := range regexp.MustCompile(`(?m)^(gangd_\w+)\{.*`).FindAllStringSubmatch(string(metrics), -1) {
		for _, label := range labels.FindAllStringSubmatch(series[0], -1) {
			items = append(items, series[1]+" by "+label[1])
		}
	}
	slices.Sort(items)
	return slices.Compact(items)
}

func (c *testCluster) preemptAndResume(want string) {
	victim := c.onTheWay(c.submit(upgradeGang(300 * time.Millisecond))).ID
	urgent := c.submit(strings.Replace(upgradeGang(0), "checkpoint {}", `tier = "interactive"`, 1))
	c.succeedsAs(urgent, 1, film{sha256: want})
	c.succeedsAs(victim, 2, film{sha256: want})
	if first := c.status(victim).Attempts[0]; first.SavedStep == 0 {
		c.t.Errorf("the preempted attempt left no checkpoint: %+v", first)
	}
}

func (c *testCluster) useReleasedCLI() {
	dir := c.t.TempDir()
	file := filepath.Join(dir, "gang.hcl")
	must(c.t, os.WriteFile(file, []byte(upgradeGang(0)), 0o644))
	c.run("release/gangd", "submit", "-o", filepath.Join(dir, "video.mp4"), file)
	for _, command := range []string{"status", "nodes", "shares", "quarantine", "maintenance", "token list"} {
		c.run("release/gangd", strings.Fields(command)...)
	}
}

// upgradePluginsFromRelease has the new driver recover the released driver's
// tasks. In between, a gang runs with one member on each version.
func (c *testCluster) upgradePluginsFromRelease(want string) {
	for _, plugin := range []string{"gangd-device", "gangd-driver"} {
		binary, err := os.ReadFile(filepath.Join(c.root, ".bin", plugin))
		must(c.t, err)
		must(c.t, os.Remove(filepath.Join(c.dir, "plugins", plugin)))
		must(c.t, os.WriteFile(filepath.Join(c.dir, "plugins", plugin), binary, 0o755))
	}
	for _, name := range []string{"client-0", "client-1"} {
		released := c.node(name).Plugin
		c.survives(func() {
			c.agent("stop", name)
			c.agent("start", name)
			c.eventually(time.Minute, name+" runs the new driver", func() string {
				if c.node(name).Plugin == released {
					return "it runs " + released
				}
				return c.absent(name)
			})
		})
		c.succeedsAs(c.submit(upgradeGang(0)), 1, film{sha256: want})
	}
}
