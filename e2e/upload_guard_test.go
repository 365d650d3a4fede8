package e2e

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/nomad-autoscaler/sdk/helper/scaleutils"
	nomadapi "github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/nomad"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/autoscaler/guard"
	"github.com/gangd/gangd/plugins/driver/spool"
)

func testHoldEndsWithUploads(t *testing.T, c *testCluster) {
	const name = "client-0"
	node := c.nomadNode(name).ID
	nomadClient, err := nomad.Open(nomad.Config{Address: c.nomad.Address()})
	must(t, err)

	upload := c.failingUpload(name)
	defer c.run("nomad", "job", "stop", "-detach", "-purge", taskconfig.HoldJobPrefix+node)
	must(t, nomadClient.HoldNode(t.Context(), node))
	c.awaitAllocation(node, taskconfig.HoldJobPrefix+node, "run/running")
	must(t, os.RemoveAll(upload))
	c.awaitAllocation(node, taskconfig.HoldJobPrefix+node, "run/complete")
}

// testGuardKeepsUploads runs the Autoscaler's own node selection and drain through the guard. The Autoscaler would
// remove a node whose drain succeeds.
func testGuardKeepsUploads(t *testing.T, c *testCluster) {
	const name = "client-0"
	node := c.nomadNode(name).ID
	// Drain first: an idle lane's allocation stays while there are uploads, and the Autoscaler would keep the node
	// because of it.
	c.run("nomad", "node", "drain", "-enable", "-yes", node)
	defer c.run("nomad", "node", "drain", "-disable", "-yes", node)
	upload := c.failingUpload(name)

	socket := filepath.Join(c.dir, "guard", "sock")
	config := c.nomadConfig(c.nomad.Address())
	proxy, err := guard.Listen(socket, config)
	must(t, err)
	defer proxy.Close()
	guarded := c.nomadConfig("unix://" + socket)
	client, err := nomadapi.NewClient(new(*guarded))
	must(t, err)
	autoscaler, err := scaleutils.NewClusterScaleUtils(guarded, hclog.NewNullLogger())
	must(t, err)
	awaitRefusal := func(why string) {
		c.eventually(scalingTimeout, "the guard refuses with: "+why, func() string {
			_, _, err := client.Nodes().Allocations(node, nil)
			return missingUnless(err != nil && strings.Contains(err.Error(), why), "the guard's error is %v", err)
		})
	}
	awaitRefusal("partial output")
	c.controlAgent("kill", name)
	awaitRefusal("does not respond")
	c.controlAgent("start", name)
	awaitRefusal("partial output")

	policy := map[string]string{"node_selector_strategy": "empty_ignore_system"}
	if _, err := autoscaler.SelectScaleInNodes([]*nomadapi.NodeListStub{{ID: node}}, policy, 1); err == nil {
		t.Error("the Autoscaler selected the node")
	}
	must(t, os.RemoveAll(upload))
	must(t, autoscaler.DrainNodes(t.Context(), policy, []scaleutils.NodeResourceID{{NomadNodeID: node}}))
}

// failingUpload spools an entry that every retry fails to read, and returns its directory.
func (c *testCluster) failingUpload(node string) string {
	link := spool.Dir(filepath.Join(c.dir, node, "state"))
	target := filepath.Join(c.dir, node, "data/alloc/.gangd-partial-output")
	dir := filepath.Join(target, "unreadable.deferred")
	must(c.t, errors.Join(os.MkdirAll(filepath.Dir(link), 0o711), os.MkdirAll(filepath.Join(dir, "run.json"), 0o700)))
	c.t.Cleanup(func() { must(c.t, os.RemoveAll(dir)) })
	if err := os.Symlink(target, link); !errors.Is(err, fs.ErrExist) {
		must(c.t, err)
	}
	return dir
}

// awaitAllocation waits until a job's allocation on a node has the wanted status, and returns its ID. want is the
// desired status and the client status, such as "run/running".
func (c *testCluster) awaitAllocation(node, job, want string) (id string) {
	c.t.Helper()
	c.eventually(waitTimeout, job+" is "+want, func() string {
		allocations, _, err := c.nomad.Jobs().Allocations(job, false, nil)
		must(c.t, err)
		got := "missing"
		if i := slices.IndexFunc(allocations, func(a *nomadapi.AllocationListStub) bool { return a.NodeID == node }); i >= 0 {
			id = allocations[i].ID
			got = allocations[i].DesiredStatus + "/" + allocations[i].ClientStatus
		}
		if got != want {
			return "the allocation is " + got
		}
		return ""
	})
	return id
}
