package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// accountedGang runs until it is cancelled, unless steps is small.
const accountedGang = `
variables {
  tenant = "billed"
  tier   = "background"
  steps  = 1000
  array  = null
}
gang "accounted" {
  template = "ddim"
  gpus     = 8
  tenant   = var.tenant
  tier     = var.tier
  array    = var.array
  params   = { prompt = "a red ball", steps = var.steps, step_ms = 500, frames = 8, width = 64, height = 64 }
}
`

// testAccounting follows usage on one node through a preemption, a new leader term, archiving, deletion and
// retention. It shortens the retention, so it must be its cluster's last subtest.
func testAccounting(t *testing.T, c *testCluster) {
	t.Cleanup(c.cancelAll)
	c.awaitIdle(time.Minute)
	file := filepath.Join(c.dir, "accounted.hcl")
	must(t, os.WriteFile(file, []byte(accountedGang), 0o644))
	gangd := func(line string) string {
		return strings.TrimSpace(c.run("gangd", append(strings.Fields(line), file)...))
	}
	victim := gang.ID(gangd("submit -detach"))
	c.awaitState(victim, 2*time.Minute, gang.Running)
	c.requireContains(c.run("gangd", "usage", "-period", "week", "-by", "tenant"), " billed ") // a tenant whose only gang still runs

	const urgent = " -var tenant=guest -var tier=interactive -var steps=2"
	c.eventually(time.Minute, "the plan names the node and the victim", func() string {
		if plan := gangd("plan" + urgent); !strings.Contains(plan, "client-0[") || !strings.Contains(plan, string(victim)) {
			return plan
		}
		return ""
	})
	preemptor := gangd("submit -detach" + urgent)
	c.requireContains(c.run("gangd", "wait", "-tenant", "guest"), preemptor+" succeeded")
	c.awaitState(victim, 2*time.Minute, gang.Running)
	c.restartAgentWith("")
	c.run("gangd", "cancel", "-tenant", "billed")
	c.awaitState(victim, waitTimeout, gang.Cancelled)
	c.awaitIdle(time.Minute)
	charged := c.status(victim).GPUMillis
	if itemized := c.awaitUsageMatchesLedger(); itemized["billed"] != charged || itemized["guest"] == 0 || charged == 0 {
		t.Errorf("usage is %v, and the victim was charged %d; want that charge for tenant billed, and some usage for guest", itemized, charged)
	}

	gangd("submit -detach -var tenant=filler -var array=0-1023%1")
	c.run("gangd", "cancel", "-tenant", "filler")
	c.awaitIdle(time.Minute)
	c.requireArchivedInTrace(string(victim), preemptor)
	c.awaitUsageMatchesLedger()

	c.requireContains(c.run("gangd", "usage", "-tenant", "guest"), "Stored data")
	c.requireContains(c.run("gangd", "delete", "-tenant", "guest"), preemptor+" is deleted")
	if left, _ := filepath.Glob(filepath.Join(c.dir, "../blob/artifacts", preemptor, "*")); len(left) > 0 {
		t.Errorf("the deleted gang still has %v", left)
	}

	c.restartAgentWith("\nretention {\n  gangs = \"1ms\"\n}\ntenant \"billed\" {}\n")
	if itemized := c.awaitUsageMatchesLedger(); itemized["billed"] != charged || itemized["guest"] == 0 {
		t.Errorf("the usage history did not outlast the gangs: %v", itemized)
	}
}

func (c *testCluster) restartAgentWith(moreConfig string) {
	path := filepath.Join(c.dir, "gangd-0", "agent.hcl")
	config, err := os.ReadFile(path)
	must(c.t, err)
	must(c.t, os.WriteFile(path, append(config, moreConfig...), 0o600))
	c.run("gangd", "validate", path)
	c.controlAgent("stop", "gangd-0")
	c.controlAgent("start", "gangd-0")
	c.eventually(time.Minute, "the agent has reconciled, and accepts gangs", func() string {
		a := c.post("/v1/gangs/plan", gangFile("probe", shape(1, 1), briefParams))
		return missingUnless(a.status == http.StatusOK, "%d %s, %v", a.status, a.body, a.err)
	})
}

// requireArchivedInTrace waits until the gangs have left Consul, and then requires them in a usage trace that gangd
// trace can read.
func (c *testCluster) requireArchivedInTrace(ids ...string) {
	for _, id := range ids {
		c.eventually(2*time.Minute, id+" is archived", func() string {
			time.Sleep(commandPoll)
			return strings.TrimSpace(c.run("consul", "kv", "get", "-keys", "gangd/gangs/"+id))
		})
	}
	trace := c.run("gangd", "usage", "-trace")
	path := filepath.Join(c.dir, "trace.csv")
	c.requireContains(trace, ids...)
	must(c.t, os.WriteFile(path, []byte(trace), 0o644))
	c.requireContains(c.run("gangd", "trace", "-cluster", "internal/command/testdata/trace-cluster.hcl", path), fmt.Sprintf("Read %d jobs", strings.Count(trace, "\n")-1))
}

// accounts reads the ledger from Consul, and returns the GPU milliseconds of each tenant and their total.
func (c *testCluster) accounts() (byTenant map[string]int64, total int64) {
	pairs, _, err := c.consul().KV().List("gangd/ledger/", nil)
	must(c.t, err)
	byTenant = make(map[string]int64)
	for _, p := range pairs {
		if millis := gpuMillis(c.t, p.Value); millis > 0 {
			byTenant[strings.TrimPrefix(p.Key, "gangd/ledger/")] = millis
			total += millis
		}
	}
	return byTenant, total
}

// awaitUsageMatchesLedger waits until the usage report equals the ledger and is fully itemized, and returns each
// tenant's usage.
func (c *testCluster) awaitUsageMatchesLedger() map[string]int64 {
	c.t.Helper()
	reported := make(map[string]int64)
	c.eventually(time.Minute, "usage equals the ledger", func() string {
		var report client.GPUUsage
		out, err := c.tryRun("gangd", "usage", "-json", "-period", "day")
		if err != nil {
			return err.Error()
		}
		must(c.t, json.Unmarshal([]byte(out), &report))
		clear(reported)
		var itemized int64
		for _, r := range report.Rows {
			reported[r.Tenant] += r.GPUMillis
			if r.Period != ganginfo.UndatedPeriod {
				itemized += r.GPUMillis
			}
		}
		stored, total := c.accounts()
		if !maps.Equal(reported, stored) || report.Total.GPUMillis != total || itemized != total {
			return fmt.Sprintf("the ledger has %v, and the report is %s", stored, out)
		}
		return ""
	})
	return reported
}
