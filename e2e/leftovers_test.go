package e2e

import (
	"bufio"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	consulapi "github.com/hashicorp/consul/api"

	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/video"
)

// leftovers counts the resources that gangs leave on a cluster, by kind.
type leftovers map[string]int

func (l leftovers) String() string {
	var out strings.Builder
	for _, kind := range slices.Sorted(maps.Keys(l)) {
		fmt.Fprintf(&out, "  %5d %s\n", l[kind], kind)
	}
	return out.String()
}

// lanesSeen remembers the names of lane directories, which are also the names of their cgroups.
type lanesSeen struct {
	mu    sync.Mutex
	names map[string]bool
}

func (l *lanesSeen) scan(c *testCluster) (present int) {
	found, _ := filepath.Glob(filepath.Join(c.dir, "client-*/state/[0-9a-f]*"))
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.names == nil {
		l.names = make(map[string]bool)
	}
	for _, dir := range found {
		l.names[filepath.Base(dir)] = true
	}
	return len(found)
}

func (l *lanesSeen) countCgroups() (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	// Ignore cgroups that are removed during the walk.
	_ = filepath.WalkDir("/sys/fs/cgroup", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && l.names[d.Name()] {
			n++
		}
		return nil
	})
	return n
}

// countLeftovers counts the resources that exist now.
func (c *testCluster) countLeftovers(seen *lanesSeen) leftovers {
	c.t.Helper()
	out := leftovers{"GPUs held": c.heldGPUs(), "runners": len(c.allRanks()), "keepers": len(c.keepers()), "lane directories": seen.scan(c)}
	for i := range c.nodes() {
		out["processes on nodes"] += len(c.processesOf(fmt.Sprint("client-", i)))
	}
	out["control groups"] = seen.countCgroups()
	out["mounts"] = c.countMounts()
	out["lane jobs in Nomad"] = len(c.laneJobs())
	out["lanes in Consul"] = len(c.recordKeys("lanes/"))
	var all struct{ Gangs []ganginfo.Status }
	must(c.t, c.get("/v1/gangs?limit=10000", &all))
	for _, g := range all.Gangs {
		if !g.State.Terminal() {
			out["gangs that have not ended"]++
		}
	}
	out["orphaned specifications"] = len(c.recordKeys("specs/")) - len(c.recordKeys("gangs/"))
	out["checkpoint objects"] = c.countBlobs("checkpoints")
	for _, g := range all.Gangs {
		if _, isVideo := video.FromGangID(g.ID); g.State.Terminal() && !isVideo { // an ended gang keeps its checkpoints
			out["checkpoint objects"] -= c.countBlobs("checkpoints/" + string(g.ID))
		}
	}
	out["half written objects"] = c.countBlobs(".partial")
	return out
}

// recordKeys lists gangd's Consul keys below a prefix.
func (c *testCluster) recordKeys(prefix string) []string {
	c.t.Helper()
	keys, _, err := c.consul().KV().Keys("gangd/"+prefix, "", nil)
	must(c.t, err)
	return keys
}

func (c *testCluster) consul() *consulapi.Client {
	c.t.Helper()
	cfg := consulapi.DefaultNonPooledConfig() // no pool, because each query creates a new client
	cfg.Address = c.getenv("CONSUL_HTTP_ADDR")
	cfg.Token = c.getenv("CONSUL_HTTP_TOKEN")
	cfg.TLSConfig = consulapi.TLSConfig{CAFile: c.getenv("CONSUL_CACERT"), CertFile: c.getenv("CONSUL_CLIENT_CERT"), KeyFile: c.getenv("CONSUL_CLIENT_KEY")}
	client, err := consulapi.NewClient(cfg)
	must(c.t, err)
	return client
}

// countBlobs counts the files below a folder of the blob store.
func (c *testCluster) countBlobs(folder string) (n int) {
	if strings.HasPrefix(c.blobURL, "s3:") {
		return len(c.objectKeys(folder))
	}
	_ = filepath.WalkDir(filepath.Join(filepath.Dir(c.dir), "blob", folder), func(_ string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			n++
		}
		return nil
	})
	return n
}

func (c *testCluster) countMounts() (n int) {
	f, err := os.Open("/proc/self/mounts")
	must(c.t, err)
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		if strings.Contains(lines.Text(), c.dir) {
			n++
		}
	}
	return n
}

// awaitNoLeftovers waits until no count exceeds its earlier value, and logs both sets.
func (c *testCluster) awaitNoLeftovers(before leftovers, seen *lanesSeen, within time.Duration) {
	c.t.Helper()
	var after leftovers
	defer func() { c.t.Logf("before\n%safter\n%s", before, after) }()
	c.eventually(within, "no resource count exceeds its earlier value", func() string {
		must(c.t, c.nomad.System().GarbageCollect()) // makes the clients remove ended allocations and their mounts
		after = c.countLeftovers(seen)
		for kind, n := range after {
			if n > before[kind] {
				return fmt.Sprintf("%d %s, before there were %d", n, kind, before[kind])
			}
		}
		return ""
	})
}
