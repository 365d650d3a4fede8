package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	nomadapi "github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// sharedClient is the node of TestProduction with grouping = "shared".
const sharedClient = "client-3"

// testOrdinaryJobs runs jobs of another namespace on gangd's GPUs.
func testOrdinaryJobs(t *testing.T, c *testCluster) {
	c.restartWithLaneIdle(time.Hour) // so that a lane closes only to yield its GPUs
	t.Cleanup(func() {
		c.restartWithLaneIdle(laneIdle)
		c.cancelAll()
		c.awaitIdle(laneIdle + waitTimeout)
	})
	purgeUngrouped := c.startOrdinaryGPUJob("ungrouped", "client-0")
	c.registerVariant("neighbour", []string{}, `group "member" {`, constraintBlock("${node.unique.name}", "=", sharedClient)+`group "member" {`)
	runGang := func(gpus int) ganginfo.Status {
		return c.awaitState(c.submit(withTemplate("neighbour", gangFile("neighbour", shape(gpus, gpus), briefParams))), waitTimeout, gang.Succeeded)
	}
	runGang(8)
	if c.node(sharedClient).GPUs[0].Lane == "" {
		t.Fatal("the gang left no idle lane")
	}

	purge := c.startOrdinaryGPUJob("ordinary", sharedClient)
	c.awaitForeignUse(2, 64)
	c.requireAllocatedGPUs(runGang(4))
	purge()
	c.awaitForeignUse(0, 0)

	c.awaitFindings(true, "job ungrouped in namespace default is blocked")
	purgeUngrouped()
	c.awaitFindings(false, "job ungrouped")
}

func (c *testCluster) restartWithLaneIdle(idle time.Duration) {
	for i := range chaosAgents {
		name := fmt.Sprint("gangd-", i)
		c.controlAgent("stop", name)
		file := filepath.Join(name, "agent.hcl")
		text, err := os.ReadFile(filepath.Join(c.dir, file))
		must(c.t, err)
		c.writeFile(file, regexp.MustCompile(`lane_idle\s*=.*`).ReplaceAllString(string(text), fmt.Sprintf("lane_idle = %q", idle)))
	}
	for i := range chaosAgents {
		c.controlAgent("start", fmt.Sprint("gangd-", i))
	}
	c.awaitAllReady()
}

func (c *testCluster) awaitAllReady() {
	c.t.Helper()
	c.eventually(waitTimeout, "all nodes are ready", func() string {
		var view struct{ Nodes []client.NodeStatus }
		err := c.get("/v1/cluster", &view)
		if len(view.Nodes) != chaosClients || slices.ContainsFunc(view.Nodes, func(n client.NodeStatus) bool { return n.State != client.NodeReady || n.Free != 8 }) {
			return fmt.Sprintf("%+v (error: %v)", view.Nodes, err)
		}
		return ""
	})
}

// startOrdinaryGPUJob registers a job that requests two "nvidia/gpu" and 64 MiB on one node.
func (c *testCluster) startOrdinaryGPUJob(name, node string) (purge func()) {
	task := nomadapi.NewTask("sleep", "raw_exec").SetConfig("command", "sleep").SetConfig("args", []string{"600"}).
		Require(&nomadapi.Resources{MemoryMB: new(64), Devices: []*nomadapi.RequestedDevice{{Name: "nvidia/gpu", Count: new(uint64(2))}}})
	job := nomadapi.NewBatchJob(name, name, "global", 50).AddTaskGroup(nomadapi.NewTaskGroup("main", 1).AddTask(task)).
		Constrain(nomadapi.NewConstraint("${node.unique.name}", "=", node))
	job.NodePool = new("gpu")
	options := &nomadapi.WriteOptions{Namespace: "default"}
	_, _, err := c.nomad.Jobs().Register(job, options)
	must(c.t, err)
	purge = func() {
		_, _, err := c.nomad.Jobs().Deregister(name, true, options)
		must(c.t, err)
	}
	c.t.Cleanup(purge)
	return purge
}

func (c *testCluster) awaitForeignUse(gpus, memoryMiB int) {
	c.t.Helper()
	began := time.Now()
	c.eventually(2*waitTimeout, fmt.Sprintf("other jobs hold %d GPUs and %d MiB", gpus, memoryMiB), func() string {
		n := c.node(sharedClient)
		held := slices.DeleteFunc(n.GPUs, func(g client.GPUStatus) bool { return g.Job == "" })
		if len(held) != gpus || n.Resources.OtherJobs.MemoryMiB != memoryMiB {
			return fmt.Sprintf("they hold %d GPUs and %d MiB", len(held), n.Resources.OtherJobs.MemoryMiB)
		}
		return ""
	})
	c.t.Logf("other jobs hold %d GPUs after %s", gpus, time.Since(began).Round(100*time.Millisecond))
}

// requireAllocatedGPUs compares gangd's placement with the Nomad allocation of the gang's idle lane.
func (c *testCluster) requireAllocatedGPUs(s ganginfo.Status) {
	n := c.node(sharedClient)
	var want, got []string
	for _, index := range s.Members[0].GPUs {
		want = append(want, n.GPUs[index].UUID)
	}
	allocations, _, err := c.nomad.Nodes().Allocations(n.ID, nil)
	must(c.t, err)
	for _, a := range allocations {
		if a.Job.Meta["gangd_lane"] == string(s.Members[0].Lane) {
			got = a.AllocatedResources.Tasks["runner"].Devices[0].DeviceIDs
		}
	}
	slices.Sort(want)
	slices.Sort(got)
	if !slices.Equal(got, want) {
		c.t.Errorf("Nomad assigned %v, want %v", got, want)
	}
}

// testReinstalledInWindow gives a node a new Nomad ID during its maintenance window.
func testReinstalledInWindow(t *testing.T, c *testCluster) {
	const name = "client-2"
	old := c.nomadNode(name).ID
	c.run("gangd", "maintenance", "reinstall", "-node", name, "-until", "1h")
	t.Cleanup(func() {
		_, _ = c.tryRun("gangd", "maintenance", "reinstall", "-delete") // the window is already deleted unless the test failed
		c.controlAgent("start", name)
		c.cancelAll()
		c.awaitIdle(laneIdle + waitTimeout)
		c.awaitAllReady()
	})
	c.controlAgent("stop", name)
	must(t, os.RemoveAll(filepath.Join(c.dir, name, "data/client")))
	_, _, err := c.nomad.Nodes().Purge(old, nil)
	must(t, err)
	c.controlAgent("start", name)
	c.eventually(waitTimeout, "the new node is in the window", func() string {
		if !slices.ContainsFunc(c.nodes(), func(n client.NodeStatus) bool {
			return n.Name == name && n.ID != old && n.Plugin != "" && n.State == client.NodeMaintenance
		}) {
			time.Sleep(commandPoll)
			return c.run("gangd", "nodes")
		}
		return ""
	})
	c.eventually(waitTimeout, "the purged node is gone", func() string {
		if slices.ContainsFunc(c.nodes(), func(n client.NodeStatus) bool { return n.ID == old }) {
			return "the node is still listed"
		}
		return ""
	})
	c.registerScriptTemplate("returning", "true", constraintBlock("${node.unique.name}", "=", name), "")
	id := c.submit(oneGPUOf("returning"))
	if s := c.status(id); s.Attempt != 0 {
		t.Errorf("the gang is %s during the window, want no attempt yet", s.State)
	}
	c.run("gangd", "maintenance", "reinstall", "-delete")
	c.requireSucceedsOnNode(id, name)
}
