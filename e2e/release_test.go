package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/e2e/compat"
	"github.com/gangd/gangd/internal/gang"
)

// releaseBinaries is where .tools/release-binaries builds the previous release.
const releaseBinaries = ".bin/release"

// TestRelease starts a cluster with the binaries of the previous release, and upgrades it under running gangs.
// It also runs the stored image that TestCoreStoredData leaves out.
func TestRelease(t *testing.T) {
	waitInQueue(t)
	t.Run("live upgrade", func(t *testing.T) { startRelease(t).testUpgradeUnderRunningGangs() })
	t.Run("stored SIF image", func(t *testing.T) {
		c := startForRestores(t)
		fixtures := releaseFixtures(t, sifRelease)
		c.restoreReleasedState(fixtures)
		c.rerunStoredImage(fixtures)
	})
}

// startRelease starts two nodes with the previous release's binaries, configuration and templates.
func startRelease(t *testing.T) releaseCluster {
	binaries, err := filepath.Abs(filepath.Join("..", releaseBinaries))
	must(t, err)
	built, err := os.ReadFile(filepath.Join(binaries, ".stamp"))
	if !strings.HasPrefix(string(built), compat.PreviousRelease) {
		t.Fatalf("%s has commit %q (%v), want %s: run make release-binaries", binaries, built, err, compat.PreviousRelease)
	}
	fixtures := releaseFixtures(t, compat.PreviousRelease)
	vars := map[string]string{"bin_dir": binaries, "lane_idle": "1h", "videos": filepath.Join(fixtures, "cluster.hcl")}
	c := startForFixtures(t, clusterOptions{basePort: 11400, clients: 2, agents: 2, vars: vars})
	c.closesIdleLanes = true
	t.Cleanup(c.cancelAll)
	c.registerTemplates(fixtures)
	ddim, err := exec.Command("git", "show", compat.PreviousRelease+":jobspecs/ddim/ddim.nomad.hcl").Output()
	must(t, err)
	c.run("nomad", "job", "run", c.writeFile("ddim.nomad.hcl", string(ddim)))
	return releaseCluster{c}
}

// releaseCluster is a cluster that was started with the previous release's binaries.
type releaseCluster struct{ *testCluster }

func (c *testCluster) readText(path ...string) string {
	c.t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	must(c.t, err)
	return string(text)
}

// testUpgradeUnderRunningGangs follows docs/operate/upgrade.md: it upgrades one agent at a time, and then each node.
// The nodes' PATH keeps the released gangd-ddim, which checks the runner protocol.
func (c releaseCluster) testUpgradeUnderRunningGangs() {
	imageRunsOnBoth := c.storeReleasedImage()
	load := c.startLoad()
	released := c.servedInterface()

	c.t.Log("upgrading the agents")
	c.controlAgent("stop", "gangd-1")
	c.startCurrentAgent("gangd-1")
	c.awaitLeader(0)
	c.controlAgent("stop", "gangd-0")
	c.awaitLeader(1)
	c.startCurrentAgent("gangd-0")
	c.awaitNodes("client-0", "client-1")
	c.requireStillSaving(load)
	c.requireWarmLanesReused(load)
	c.requireQueueRunsInOrder(load)

	c.t.Log("released nodes run gangs through a failover between current agents")
	across := c.awaitProgress(c.submit(upgradeGang("across", onePerNode, 200*time.Millisecond))).ID
	c.controlAgent("kill", "gangd-1")
	c.awaitLeader(0)
	c.controlAgent("start", "gangd-1")
	c.requireReferenceVideo(across, 1, load.video)
	c.requireStillSaving(load)
	c.runPipelineWithReleasedCLI()
	report, _ := c.tryRun("gangd", "doctor") // doctor exits with an error because it has findings
	c.requireContains(report, "client-0: plugin version", "client-1: plugin version")

	c.t.Log("upgrading the nodes")
	// Released keepers save this gang, and one keeper of each version resumes it.
	victim := c.awaitProgress(c.submit(upgradeGang("victim", onePerNode, 500*time.Millisecond))).ID
	members := c.status(victim).Lanes // this leader uses the same node order for all its gangs
	c.whilePreempted(func() { c.upgradeNode(members[1].NodeName) })
	c.requireReferenceVideo(victim, 2, load.video)
	if first := c.status(victim).Attempts[0]; first.SavedStep == 0 {
		c.t.Errorf("the preempted attempt left no checkpoint: %+v", first)
	}
	imageRunsOnBoth()
	c.testResumesMixedCheckpoint(func() { c.upgradeNode(members[0].NodeName) })

	c.t.Log("checking the result")
	c.requireContains(c.run("gangd", "doctor"), "No problems found.")
	c.requireStillSaving(load)
	c.finishLoad(load)
	c.awaitIdle(waitTimeout)
	c.requireStillServed(released)
}

func (c *testCluster) runsReleasedPlugins(node string) bool {
	return strings.Contains(c.node(node).Plugin, compat.PreviousRelease)
}

// testResumesMixedCheckpoint runs a script on a released and a current keeper. The released keeper commits and prunes
// the checkpoints. They all share one file, which the current keeper has uploaded only once.
func (c *testCluster) testResumesMixedCheckpoint(upgrade func()) {
	const script = `cd $GANGD_CHECKPOINT_DIR
		[ $GANGD_ATTEMPT = 1 ] || exec test "$(cat fixed/rank)" = $RANK -a -s saves/state
		mkdir fixed saves; echo $RANK > fixed/rank; trap 'date +%N > saves/state' USR1
		while :; do sleep 0.1; done`
	id := c.submit(scriptOnEachNode("mixed", `checkpoint { every = "1s" }`, script))
	for step, saves := 0, 0; saves <= gang.MaxSaved; saves++ {
		step = c.awaitCheckpointAfter(id, step)
	}
	if first := c.status(id).Lanes[0].NodeName; !c.runsReleasedPlugins(first) {
		c.t.Errorf("member 0 is on %s, which runs the current driver", first)
	}
	c.whilePreempted(upgrade)
	if s := c.awaitState(id, waitTimeout, gang.Succeeded); s.Attempt != 2 {
		c.t.Errorf("got attempts %+v, want two", s.Attempts)
	}
}

// whilePreempted calls a function while an interactive gang occupies the two GPUs per node that releasedLoad leaves free.
func (c *testCluster) whilePreempted(meanwhile func()) {
	id := c.submit(`gang "urgent" {
  template      = "script"
  tier          = "interactive"
  gpus          = 4
  gpus_per_node = 2
  args          = ["-c", "exec sleep 3600"]
}`)
	c.awaitState(id, waitTimeout, gang.Running)
	meanwhile()
	if s := c.status(id); s.State != gang.Running || s.Attempt != 1 {
		c.t.Errorf("the plain command is %s in attempt %d: %s", s.State, s.Attempt, s.Why)
	}
	c.run("gangd", "cancel", string(id))
}

func (c releaseCluster) awaitLeader(agent int) {
	c.eventually(waitTimeout, fmt.Sprint("agent ", agent, " leads"), func() string {
		response, err := http.Get(c.addressOf(agent) + "/readyz")
		if err != nil {
			return err.Error()
		}
		defer response.Body.Close()
		var ready struct{ Leading bool }
		err = json.NewDecoder(response.Body).Decode(&ready)
		return missingUnless(ready.Leading, "status %s, error %v", response.Status, err)
	})
}

// startCurrentAgent starts a stopped agent from the binary of `make build`, after the upgrade steps for its configuration.
func (c releaseCluster) startCurrentAgent(name string) {
	config := filepath.Join(c.dir, name, "agent.hcl")
	must(c.t, os.WriteFile(config, []byte(upgradedConfig(c.t, config)), 0o600))
	c.run("gangd", "validate", config)
	launch := filepath.Join(c.dir, name, "launch")
	must(c.t, os.WriteFile(launch, []byte(strings.Replace(c.readText(launch), releaseBinaries, ".bin", 1)), 0o644))
	c.controlAgent("start", name)
	exe, err := os.Readlink("/proc/" + c.controlAgent("pid", name) + "/exe")
	if err != nil || strings.Contains(exe, releaseBinaries) {
		c.t.Fatalf("the agent runs %s (error %v), want the current binary", exe, err)
	}
}

// upgradeNode restarts a Nomad client with the current plugins, unless it runs them already.
func (c *testCluster) upgradeNode(name string) {
	if !c.runsReleasedPlugins(name) {
		return
	}
	for _, plugin := range []string{"gangd-device", "gangd-driver"} {
		installed := filepath.Join(c.dir, "plugins", plugin)
		must(c.t, os.Remove(installed))
		must(c.t, os.WriteFile(installed, []byte(c.readText(c.root, ".bin", plugin)), 0o755))
	}
	c.controlAgent("stop", name)
	c.eraseDeadPluginPIDs(name)
	c.controlAgent("start", name)
	c.eventually(waitTimeout, name+" runs the new driver", func() string {
		if c.runsReleasedPlugins(name) {
			return "the node still runs the released driver"
		}
		return c.notReadyReason(name)
	})
}

func (c *testCluster) awaitNodes(names ...string) {
	c.eventually(waitTimeout, "the agent leads and knows its nodes", func() string {
		// Until the agent has listed Nomad's nodes, it knows them by ID only.
		type node struct{ Name string }
		var known struct{ Nodes []node }
		err := c.get("/v1/cluster", &known)
		for _, name := range names {
			if !slices.Contains(known.Nodes, node{name}) {
				return fmt.Sprintf("nodes %v, error %v", known.Nodes, err)
			}
			if missing := c.notReadyReason(name); missing != "" {
				return missing
			}
		}
		return ""
	})
}

// servedNames holds the names in an agent's API and metrics.
type servedNames struct {
	api []string
	// metricTypes and metricLabels are keyed by metric name.
	metricTypes  map[string]string
	metricLabels map[string][]string
}

var (
	metricTypeLine   = regexp.MustCompile(`(?m)^# TYPE (gangd_\w+) (\w+)`)
	metricSeriesLine = regexp.MustCompile(`(?m)^(gangd_\w+?)(?:_count)?\{.*`)
	metricLabelName  = regexp.MustCompile(`[{,](\w+)="`)
)

func (c *testCluster) servedInterface() servedNames {
	_, document := c.resend(recordedExchange{Request: "GET /openapi.json"})
	api, err := compat.API(document)
	must(c.t, err)
	served := servedNames{api, make(map[string]string), make(map[string][]string)}
	_, metrics := c.resend(recordedExchange{Request: "GET /metrics"})
	for _, line := range metricTypeLine.FindAllStringSubmatch(string(metrics), -1) {
		served.metricTypes[line[1]] = line[2]
	}
	for _, series := range metricSeriesLine.FindAllStringSubmatch(string(metrics), -1) {
		var labels []string
		for _, label := range metricLabelName.FindAllStringSubmatch(series[0], -1) {
			labels = append(labels, label[1])
		}
		served.metricLabels[series[1]] = labels
	}
	return served
}

// requireStillServed requires that the release's routes, fields, metric types and metric labels still exist. A metric
// with labels is absent while it has no series, such as gangd_warm_lanes without an idle lane. Package compat checks
// that its name remains. The console's routes may change, as the API reference says.
func (c *testCluster) requireStillServed(released servedNames) {
	current := c.servedInterface()
	for _, item := range released.api {
		if _, found := slices.BinarySearch(current.api, item); !found && !strings.Contains(item, " /v1/console/") {
			c.t.Errorf("the API no longer has %s", item)
		}
	}
	var absent []string
	for name, releasedType := range released.metricTypes {
		currentType := current.metricTypes[name]
		labels := released.metricLabels[name]
		if currentType == "" && labels != nil {
			absent = append(absent, name)
			continue
		}
		if currentType != releasedType || slices.ContainsFunc(labels, func(label string) bool { return !slices.Contains(current.metricLabels[name], label) }) {
			c.t.Errorf("metric %s was a %s with labels %v, and is a %q with labels %v", name, releasedType, labels, currentType, current.metricLabels[name])
		}
	}
	c.t.Logf("compared %d routes and fields, and %d metrics except %v", len(released.api), len(released.metricTypes), absent)
	if len(absent) > len(released.metricTypes)/10 {
		c.t.Error("too many metrics have no series")
	}
}

const releasedPipeline = `
gang "part" {
  template = "script"
  gpus     = 1
  array    = "7"
  model    = "upgrade"
  args     = ["-ec", "cp $GANGD_MODEL_DIR/weights $GANGD_OUTPUT_DIR"]
}
gang "merge" {
  template = "script"
  gpus     = 1
  inputs   = { parts = "part" }
  files    = ["upload"]
  args     = ["-ec", "cat $GANGD_INPUT_DIR/parts/7/weights upload | tee $GANGD_OUTPUT_DIR/merged"]
}`

// runPipelineWithReleasedCLI has the current agent serve the released CLI and released nodes.
func (c releaseCluster) runPipelineWithReleasedCLI() {
	dir := c.t.TempDir()
	must(c.t, os.Mkdir(filepath.Join(dir, "model"), 0o755))
	for name, text := range map[string]string{"model/weights": "weights ", "upload": "and upload\n", "gang.hcl": releasedPipeline} {
		must(c.t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	cli := "release/gangd"
	c.run(cli, "model", "push", "upgrade", filepath.Join(dir, "model"))
	c.run(cli, "submit", "-o", filepath.Join(dir, "out"), filepath.Join(dir, "gang.hcl"))
	if merged := c.readText(dir, "out/merged"); merged != "weights and upload\n" {
		c.t.Errorf("the pipeline's output is %q", merged)
	}
	c.requireContains(c.run(cli, "logs", "-f", "merge"), "weights and upload")
	for _, command := range []string{
		"status", "explain merge", "nodes", "shares", "usage", "pools", "model status upgrade", "quarantine", "maintenance", "token list",
	} {
		c.run(cli, strings.Fields(command)...)
	}
}
