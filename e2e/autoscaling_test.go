package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

const (
	spotPool        = "spot"
	onDemandPool    = "on-demand"
	scalingBasePort = 21000
	// scalingTimeout is long enough to order a node, boot it and run a gang on a loaded machine.
	scalingTimeout = 4 * time.Minute
)

// TestAutoscaling runs the Nomad Autoscaler against the dev cluster's simulated cloud.
func TestAutoscaling(t *testing.T) {
	waitInQueue(t)
	c := &scalingCluster{testCluster: startCluster(t, clusterOptions{basePort: scalingBasePort, agents: 2, vars: map[string]string{
		"autoscaling": "true", "auth": "true", "lane_idle": "1h", "heartbeat_grace": "20s",
		"boot_timeout": "30m", // no ordered node becomes overdue, however slow the machine is
	}})}
	c.agents = [2]string{c.addressOf(0), c.addressOf(1)}
	t.Cleanup(c.logAutoscaler)
	c.setCloudControl(spotPool, "boot_delay", "1s")
	c.awaitEmptyFleet()

	c.logStage("a gang runs from zero nodes")
	id := c.submit(savingGang("film", time.Second, slowFirstAttempt(8)))
	c.requireRunsIn(c.pollState(id, gang.Running), spotPool)
	c.awaitFirstCheckpoint(id)

	c.logStage("both spot nodes are reclaimed")
	c.setCloudControl(onDemandPool, "boot_delay", "1h")
	c.setCloudControl(spotPool, "stock", "0")
	c.setCloudControl(spotPool, "reclaim", "30s")
	c.awaitOrder(id, onDemandPool, 2)

	c.logStage("the leader fails while the replacements boot")
	c.failOver()
	c.awaitOrder(id, onDemandPool, 2)
	c.setCloudControl(onDemandPool, "boot_delay", "0s")

	c.logStage("the gang resumes")
	c.requireRunsIn(c.pollState(id, gang.Running), onDemandPool)
	resumed := c.pollState(id, gang.Succeeded)
	if first := resumed.Attempts[0]; first.Cause != "spot" || first.SavedStep == 0 || resumed.Failures != 0 {
		t.Errorf("want a resume from a checkpoint without a retry, got %d failures and attempts %+v", resumed.Failures, resumed.Attempts)
	}
	c.checkOrdered(onDemandPool, 2)
	undisturbed := c.pollState(c.submit(savingGang("undisturbed", 0)), gang.Succeeded)
	if got, want := resumed.Artifact.SHA256, undisturbed.Artifact.SHA256; got != want {
		t.Errorf("the resumed gang made video %s, want %s", got, want)
	}

	// The Autoscaler cannot withdraw its order for spot nodes. They arrive late, and must be scaled in too.
	c.logStage("the fleet returns to zero")
	c.setCloudControl(spotPool, "stock", "4")
	c.awaitEmptyFleet()
	c.checkOrdered(spotPool, 2)
}

type scalingCluster struct {
	*testCluster
	// agents are the URLs of both agents, in an order that a failover does not change.
	agents [2]string
}

// cloudGroup is the state.json of a pool in the simulated cloud.
type cloudGroup struct {
	Size, Ordered int
	Machines      []struct{ Name, Phase string }
}

func (c *scalingCluster) logStage(name string) {
	c.t.Helper()
	c.t.Log(time.Now().Format(time.TimeOnly), name)
}

// setCloudControl writes a control file of a pool in the simulated cloud, such as its stock or boot_delay.
func (c *scalingCluster) setCloudControl(pool, name, value string) {
	c.t.Helper()
	must(c.t, os.WriteFile(filepath.Join(c.dir, "cloud", pool, name), []byte(value+"\n"), 0o644))
}

func (c *scalingCluster) group(pool string) (g cloudGroup) {
	c.t.Helper()
	c.eventually(waitTimeout, "the Autoscaler opens pool "+pool, func() string {
		content, err := os.ReadFile(filepath.Join(c.dir, "cloud", pool, "state.json"))
		if err != nil {
			return err.Error()
		}
		must(c.t, json.Unmarshal(content, &g))
		return ""
	})
	return g
}

func (c *scalingCluster) checkOrdered(pool string, want int) {
	c.t.Helper()
	if got := c.group(pool).Ordered; got != want {
		c.t.Errorf("%d %s nodes were ordered, want %d", got, pool, want)
	}
}

// awaitPool waits until gangd's and the cloud's views of a pool meet a condition.
func (c *scalingCluster) awaitPool(name, what string, done func(client.PoolStatus, cloudGroup) bool) {
	c.t.Helper()
	c.eventually(scalingTimeout, "pool "+name+" "+what, func() string {
		var response client.Pools
		if err := c.get("/v1/pools", &response); err != nil {
			return err.Error()
		}
		g := c.group(name)
		for _, pool := range response.Pools {
			if pool.Name == name && done(pool, g) {
				return ""
			}
		}
		time.Sleep(200 * time.Millisecond)
		return fmt.Sprintf("gangd has %+v, and the cloud %+v", response.Pools, g)
	})
}

// pollState is like awaitState, but tolerates an unplanned election.
func (c *scalingCluster) pollState(id gang.ID, want gang.State) (s ganginfo.Status) {
	c.t.Helper()
	c.eventually(scalingTimeout, fmt.Sprintf("gang %s is %s", id, want), func() string {
		s = ganginfo.Status{}
		err := c.get("/v1/gangs/"+string(id), &s)
		if s.State == want {
			return ""
		}
		if s.State.Terminal() {
			c.t.Fatalf("gang %s is %s: %s", id, s.State, s.Why)
		}
		time.Sleep(200 * time.Millisecond)
		return fmt.Sprintf("the gang is %s: %s%s (%v)", s.State, s.Why, s.Reason, err)
	})
	return s
}

// awaitOrder waits until a gang waits for nodes that the cloud is booting.
func (c *scalingCluster) awaitOrder(id gang.ID, pool string, nodes int) {
	c.t.Helper()
	c.awaitPool(pool, fmt.Sprintf("boots %d nodes", nodes), func(p client.PoolStatus, g cloudGroup) bool {
		return p.Wanted == nodes && p.Pending == nodes && len(g.Machines) == nodes
	})
	c.awaitWaitCode(id, "provisioning", "")
}

func (c *scalingCluster) awaitEmptyFleet() {
	c.t.Helper()
	for _, pool := range []string{spotPool, onDemandPool} {
		c.awaitPool(pool, "is empty", func(p client.PoolStatus, g cloudGroup) bool {
			return p.Wanted+p.Ready+p.Pending+p.Draining == 0 && p.HourlyCost == 0 && g.Size+len(g.Machines) == 0
		})
	}
	if keepers := c.keepers(); len(keepers) > 0 {
		c.t.Errorf("%d keepers outlived their machines", len(keepers))
	}
}

func (c *scalingCluster) requireRunsIn(s ganginfo.Status, pool string) {
	c.t.Helper()
	if len(s.Lanes) != 2 || !strings.HasPrefix(s.Lanes[0].NodeName, pool) || !strings.HasPrefix(s.Lanes[1].NodeName, pool) {
		c.t.Fatalf("want two %s nodes, got %+v", pool, s.Lanes)
	}
}

// failOver kills the leader, and waits until the Autoscaler has received counts from the other agent.
func (c *scalingCluster) failOver() {
	c.t.Helper()
	old := c.awaitLeaderOtherThan("")
	c.controlAgent("kill", old)
	if c.awaitLeaderOtherThan(old) == "gangd-1" {
		c.gangdURL = c.addressOf(1)
		c.env = append(c.env, "GANGD_ADDR="+c.gangdURL)
	}
	evaluations := func() int { return strings.Count(c.autoscalerLog(), "calculating scaling target") }
	want := evaluations() + 4 // two evaluations for each pool, so that the first has taken effect
	c.eventually(scalingTimeout, "the Autoscaler queries the new leader", func() string {
		if missing := want - evaluations(); missing > 0 {
			return fmt.Sprintf("%d evaluations are missing", missing)
		}
		return ""
	})
}

func (c *scalingCluster) awaitLeaderOtherThan(old string) (name string) {
	c.t.Helper()
	agents := failoverCluster{testCluster: c.testCluster}
	c.eventually(scalingTimeout, "a leader is elected", func() string {
		name = agents.leader()
		if name == "" || name == old {
			return fmt.Sprintf("the leader is %q", name)
		}
		return ""
	})
	return name
}

func (c *scalingCluster) autoscalerLog() string {
	content, err := os.ReadFile(filepath.Join(c.dir, "logs", "autoscaler.log"))
	must(c.t, err)
	return string(content)
}

// logAutoscaler prints the Autoscaler's last actions and errors if the test failed.
func (c *scalingCluster) logAutoscaler() {
	if !c.t.Failed() {
		return
	}
	var lines []string
	for line := range strings.Lines(c.autoscalerLog()) {
		if strings.Contains(line, "[ERROR]") || strings.Contains(line, "machine is") || strings.Contains(line, "desired_count") {
			lines = append(lines, line)
		}
	}
	c.t.Logf("autoscaler.log ends with:\n%s", strings.Join(lines[max(0, len(lines)-60):], ""))
}
