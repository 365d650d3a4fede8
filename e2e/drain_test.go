package e2e

import (
	"slices"
	"sync"
	"testing"
	"time"

	nomadapi "github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

// drainObservation is how long a drain must stay incomplete. Nomad drains an empty node within a second.
const drainObservation = 5 * time.Second

const drainedGang = `
gang "drained" {
  template = "jobspec"
  gpus     = 1
  command  = "sh"
  args     = ["-c", "echo weights >model.pt; echo written; exec sleep infinity"]
}`

// testDrainsWaitForUploads drains a node that has the only copy of a gang's files, because the store is unavailable.
func testDrainsWaitForUploads(t *testing.T, c *testCluster) {
	c.unprivilegedUser()
	c.run("nomad", "job", "run", "-detach", "jobspecs/jobspec/jobspec.nomad.hcl")
	t.Run("the gang ends during the drain", func(t *testing.T) {
		c.with(t).drainWithoutStore(t, func(cancel, drain func(), _ string) {
			drain()
			cancel()
		})
	})
	t.Run("the gang ends just before the drain", func(t *testing.T) {
		c.with(t).drainWithoutStore(t, func(cancel, drain func(), _ string) {
			cancel()
			drain()
		})
	})
	t.Run("the gang has ended before the drain", func(t *testing.T) {
		c := c.with(t)
		c.drainWithoutStore(t, func(cancel, drain func(), nodeID string) {
			cancel()
			c.awaitUploadHold(nodeID)
			drain()
		})
	})
}

func (c *testCluster) awaitUploadHold(nodeID string) {
	c.eventually(waitTimeout, "a job holds the node", func() string {
		allocs, _, err := c.nomad.Jobs().Allocations(taskconfig.HoldJobPrefix+nodeID, false, nil)
		running := slices.ContainsFunc(allocs, func(a *nomadapi.AllocationListStub) bool { return a.ClientStatus == "running" })
		return missingUnless(running, "none of its %d allocations is running (%v)", len(allocs), err)
	})
}

// drainWithoutStore starts a gang. During an outage of the store, act cancels the gang and drains its node.
func (c *testCluster) drainWithoutStore(t *testing.T, act func(cancel, drain func(), nodeID string)) {
	id := c.submit(drainedGang)
	c.awaitFirstAttemptLog(id, "written")
	node := c.status(id).Lanes[0].NodeName
	nodeID := c.nomadNode(node).ID

	swapStore(c)
	restoreStore := sync.OnceFunc(func() { swapStore(c) })
	defer restoreStore()
	defer c.run("nomad", "node", "drain", "-disable", "-yes", nodeID)
	cancel := func() { c.run("gangd", "cancel", string(id)) }
	drain := func() { c.run("nomad", "node", "drain", "-enable", "-detach", "-deadline", "10m", "-yes", nodeID) }
	act(cancel, drain, nodeID)
	time.Sleep(drainObservation)
	if c.nomadNode(node).DrainStrategy == nil {
		t.Fatal("the drain has completed before the upload")
	}

	restoreStore()
	c.eventually(waitTimeout, "the drain completes", func() string {
		return missingUnless(c.nomadNode(node).DrainStrategy == nil, "%s is still draining", node)
	})
	c.awaitState(id, waitTimeout, gang.Cancelled)
	dir := t.TempDir()
	c.run("gangd", "download", "-partial", string(id), dir)
	requireSubstrings(t, c.readFile(dir, "model.pt"), "weights")
	c.awaitIdle(waitTimeout)
}
