package e2e

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	nomadapi "github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/nomad"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/spool"
)

// runUploadsJob returns the ID of a node once the job runs there.
func (c *testCluster) runUploadsJob(name string) string {
	node := c.nomadNode(name).ID
	c.run("nomad", "job", "run", "-detach", "terraform/autoscaler/uploads.nomad.hcl")
	c.t.Cleanup(func() { c.run("nomad", "job", "stop", "-detach", "-purge", nomad.UploadsJob) })
	c.awaitAllocation(node, nomad.UploadsJob, "run/running")
	return node
}

func holdEndsWithUploads(t *testing.T, c *testCluster) {
	const name = "client-0"
	node := c.runUploadsJob(name)
	port, err := nomad.Open(nomad.Config{Address: c.nomad.Address()})
	must(t, err)
	if guarded, err := port.GuardedNodes(t.Context()); !guarded[node] {
		t.Errorf("the guarded nodes are %v (%v)", guarded, err)
	}

	upload := c.failingUpload(name)
	defer c.run("nomad", "job", "stop", "-detach", "-purge", taskconfig.HoldJobPrefix+node)
	must(t, port.HoldNode(t.Context(), node))
	c.awaitAllocation(node, taskconfig.HoldJobPrefix+node, "run/running")
	must(t, os.RemoveAll(upload))
	c.awaitAllocation(node, taskconfig.HoldJobPrefix+node, "run/complete")
}

// The Autoscaler removes a drained node once none of its allocations is pending or running.
func drainAwaitsUploads(t *testing.T, c *testCluster) {
	const name = "client-0"
	node, upload := c.runUploadsJob(name), c.failingUpload(name)
	c.run("nomad", "node", "drain", "-enable", "-yes", "-detach", node)
	defer c.run("nomad", "node", "drain", "-disable", "-yes", node)
	id := c.awaitAllocation(node, nomad.UploadsJob, "stop/running")
	// hasEvent fails the test if the allocation has ended.
	hasEvent := func(kind string) string {
		a, _, err := c.nomad.Allocations().Info(id, nil)
		if must(t, err); a.ClientTerminalStatus() {
			t.Fatalf("the allocation is %s before the upload:\n%s", a.ClientStatus, c.run("nomad", "alloc", "status", id))
		}
		if !slices.ContainsFunc(a.TaskStates["await"].Events, func(e *nomadapi.TaskEvent) bool { return e.Type == kind }) {
			return "there is no event " + kind
		}
		return ""
	}
	c.eventually(patience, "the wait begins", func() string { return hasEvent(nomadapi.TaskKilling) })

	// As systemd restarts it: SIGTERM, and SIGKILL after TimeoutStopSec.
	pid, err := strconv.Atoi(c.agent("pid", name))
	must(t, err)
	must(t, syscall.Kill(pid, syscall.SIGTERM))
	time.Sleep(scaled(2*time.Second, 90*time.Second))
	c.agent("kill", name)
	c.agent("start", name)

	c.eventually(patience, "the restarted client reports", func() string {
		_ = c.nomad.Allocations().Signal(&nomadapi.Allocation{ID: id}, nil, "await", "SIGCONT") // refused, but it adds an event
		return hasEvent(nomadapi.TaskSignaling)
	})
	must(t, os.RemoveAll(upload))
	c.awaitAllocation(node, nomad.UploadsJob, "stop/complete")
}

// failingUpload spools an entry that every retry fails to read, and returns its directory.
func (c *testCluster) failingUpload(node string) string {
	link, target := spool.Dir(filepath.Join(c.dir, node, "state")), filepath.Join(c.dir, node, "data/alloc/.gangd-partial-output")
	dir := filepath.Join(target, "unreadable.deferred")
	must(c.t, errors.Join(os.MkdirAll(filepath.Dir(link), 0o711), os.MkdirAll(filepath.Join(dir, "run.json"), 0o700)))
	c.t.Cleanup(func() { must(c.t, os.RemoveAll(dir)) })
	if err := os.Symlink(target, link); !errors.Is(err, fs.ErrExist) {
		must(c.t, err)
	}
	return dir
}

// awaitAllocation waits for a job's allocation on a node to be in DESIRED/CLIENT status, and returns its ID.
func (c *testCluster) awaitAllocation(node, job, want string) (id string) {
	c.t.Helper()
	c.eventually(patience, job+" is "+want, func() string {
		allocations, _, err := c.nomad.Jobs().Allocations(job, false, nil)
		must(c.t, err)
		got := "missing"
		if i := slices.IndexFunc(allocations, func(a *nomadapi.AllocationListStub) bool { return a.NodeID == node }); i >= 0 {
			id, got = allocations[i].ID, allocations[i].DesiredStatus+"/"+allocations[i].ClientStatus
		}
		if got != want {
			return "it is " + got
		}
		return ""
	})
	return id
}
