package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// unmountStore hides the blob store from a host behind an empty mount point, until the returned function is called.
// Nothing may be written there meanwhile.
func (c hostCluster) unmountStore(h *host) (mount func()) {
	store := strings.TrimPrefix(c.blobURL, "file://")
	h.run(c.t, "", "--pid", "--mount", "mount", "-t", "tmpfs", "local", store)
	return sync.OnceFunc(func() {
		if entries, err := os.ReadDir(fmt.Sprintf("/proc/%d/root%s", h.init.Process.Pid, store)); err != nil || len(entries) > 0 {
			c.t.Errorf("the mount point on %s holds %v: %v", h.name, entries, err)
		}
		h.run(c.t, "", "--pid", "--mount", "umount", "--lazy", store)
	})
}

// testUnmountedStore unmounts the store on a node whose gang has to resume, and on a follower that restarts.
func (c hostCluster) testUnmountedStore() {
	leader, follower := c.findLeader()
	c.target.Store(leader)
	node := c.workers[3]
	id := c.submit(hostGang("resumes", c.ddimOn(node), "gpus = 1\ncheckpoint { every = \"1s\" }", 1000, 500*time.Millisecond))
	running := c.newSurvivor(c.await(id, "a checkpoint", func(s ganginfo.Status) bool { return len(s.Saved) > 0 }))

	mountNode := c.unmountStore(node)
	mountFollower := c.unmountStore(follower)
	defer mountNode()
	defer mountFollower()
	must(c.t, syscall.Kill(running.ranks[0], syscall.SIGKILL))
	c.awaitWaitCode(id, client.WaitBlobStore, "not mounted")
	waiting := c.status(id)
	manifests, _ := filepath.Glob(filepath.Join(c.dir, "../blob/checkpoints", string(id), "*/manifest.json"))
	if len(waiting.Saved) == 0 || len(manifests) < len(waiting.Saved) {
		c.t.Fatalf("%s; the store has %v", describeGang(waiting), manifests)
	}

	follower.stop(c.t, "gangd", syscall.SIGTERM)
	follower.start(c.t, "gangd")
	c.awaitNodeState(node, client.NodeUnhealthy)
	c.poll(waitTimeout, "doctor names both hosts, and no other", func() string {
		report, _ := c.doctor()
		found := strings.Join(containing(strings.Split(report, "\n"), "not mounted"), "\n")
		for _, h := range c.hosts() {
			if strings.Contains(found, h.name) != (h == node || h == follower) {
				return report
			}
		}
		return ""
	})

	mountNode()
	mountFollower()
	resumed := c.await(id, "a new checkpoint", func(s ganginfo.Status) bool { return len(s.Saved) == 0 || s.Saved[0].Attempt > 1 })
	if resumed.Attempt != 2 || c.progress(resumed) <= c.progress(waiting) {
		c.t.Errorf("want a second attempt that resumes after step %d: %s", c.progress(waiting), describeGang(resumed))
	}
	c.awaitNodeState(node, client.NodeReady)
	c.awaitFindings(false, "not mounted")
}
