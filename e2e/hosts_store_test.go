package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// unsharedStore gives a node and the follower a directory of their own at the store's path.
func (c hostCluster) unsharedStore() {
	store := strings.TrimPrefix(c.blobURL, "file://")
	leader, follower := c.roles()
	c.asked.Store(leader)
	node := c.workers[3]
	restart := func(h *host, program string) {
		h.stop(c.t, program, syscall.SIGTERM)
		h.start(c.t, program)
	}
	func() {
		for _, h := range []*host{node, follower} {
			h.run(c.t, "", "--pid", "--mount", "mount", "-t", "tmpfs", "local", store)
			defer h.run(c.t, "", "--pid", "--mount", "umount", "--lazy", store)
		}

		// The node passed its check when it connected, so it still gets gangs.
		id := c.submit(hostGang("hidden", c.templateOn("hidden", []*host{node}, []string{}), "gpus = 1", 2, 0))
		c.awaitWaitCode(id, gang.CodeBlobStore, "the leader cannot see what the node stored")
		results := filepath.Join(store, gang.ResultPrefix(id))
		must(c.t, os.CopyFS(results, os.DirFS(fmt.Sprintf("/proc/%d/root%s", node.init.Process.Pid, results))))
		c.await(id, "success", hasSucceeded)

		restart(node, "nomad")
		restart(follower, "gangd")
		c.awaitNodeState(node, cluster.NodeUnhealthy)
		c.poll(patience, "doctor names both hosts, and no other", func() string {
			report, _ := c.doctor()
			found := containing(strings.Split(report, "\n"), "not shared with the leader")
			return missingUnless(len(found) == 2 && strings.Contains(found[0], node.name) && strings.Contains(found[1], follower.name), "it prints %s", report)
		})
	}()
	restart(follower, "gangd")
	c.awaitNodeState(node, cluster.NodeReady)
	c.awaitFindings(false, "not shared")
}
