package e2e

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// testUsageAcrossFailover replaces the leader while a gang runs that has lost an attempt.
func testUsageAcrossFailover(t *testing.T, c *testCluster) {
	t.Cleanup(c.cancelAll)
	c.awaitIdle(time.Minute)
	gpus := 0
	for _, n := range c.nodes() {
		gpus += len(n.GPUs)
	}
	// The gang saves once, soon after its start.
	attributes := shape(16, 8, `tenant = "spender"`, `checkpoint { every = "1h" }`)
	id := c.submit(gangFile("spender", attributes, "steps = 1000\nstep_ms = 500\nframes = 16\nwidth = 64\nheight = 64"))
	first := c.awaitFirstCheckpoint(id)
	start, running := c.usageOfWeek("spender")
	if running.GPUMillis == 0 || running.UnchargedGPUMillis != running.GPUMillis || running.Split.UsefulMillis == 0 || running.User == "" {
		t.Fatalf("the running gang has the row %+v", running)
	}

	c.killOneRank(first)
	failed := c.awaitSecondAttempt(first).Attempts[0]
	c.replaceLeader()
	c.eventually(time.Minute, "the new leader cancels the gang", func() string {
		_, err := c.tryRun("gangd", "cancel", string(id))
		return missingUnless(err == nil, "%v", err)
	})
	c.awaitState(id, waitTimeout, gang.Cancelled)
	c.awaitIdle(time.Minute)
	c.awaitUsageMatchesLedger()

	ended := c.status(id)
	last := ended.Attempts[len(ended.Attempts)-1]
	end, row := c.usageOfWeek("spender")
	split := *row.Split
	saved := 16*(failed.Ended-failed.Started) - failed.LostGPUMillis
	resumed := 16 * (last.Ended - last.Started) // a part of this went to restoring
	if split.LostMillis != failed.LostGPUMillis || split.UsefulMillis < saved || split.UsefulMillis >= saved+resumed {
		t.Errorf("the split is %+v, which contradicts the attempts %+v", split, ended.Attempts)
	}
	if sum := split.UsefulMillis + split.LoadingMillis + split.LostMillis; sum != ended.GPUMillis {
		t.Errorf("the split %+v adds up to %d, but the gang was charged %d", split, sum, ended.GPUMillis)
	}
	if added, want := end.Capacity.GPUMillis-start.Capacity.GPUMillis, int64(gpus)*(end.Until-start.Until); added != want {
		t.Errorf("the parts grew by %d GPU-milliseconds, want %d for %d GPUs", added, want, gpus)
	}
}

// usageOfWeek returns the report by tenant and submitter, and a tenant's row.
func (c *testCluster) usageOfWeek(tenant string) (report client.GPUUsage, row client.GPUUsageRow) {
	c.t.Helper()
	out := c.run("gangd", "usage", "-since", "7d", "-by", "tenant,submitter", "-json")
	must(c.t, json.Unmarshal([]byte(out), &report))
	i := slices.IndexFunc(report.Rows, func(r client.GPUUsageRow) bool { return r.Tenant == tenant })
	if i < 0 || report.Capacity == nil {
		c.t.Fatalf("the report lacks the capacity or tenant %s: %s", tenant, out)
	}
	return report, report.Rows[i]
}
