package e2e

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// protectedTime is how long the gangs of startGangsCluster run before they may be preempted.
const protectedTime = 2 * time.Second

// worthPreempting is an attribute that overrides a gang's learned estimate. The learned one may be so short that a
// gang of a higher tier waits for the victim's warm lanes instead of preempting it.
const worthPreempting = `estimate = "1h"`

var preemptionScenarios = []scenario{
	{"an interactive gang starts on a cluster full of background work", (*testCluster).testPreemptsBackgroundWork},
	{"an ordinary program yields before its upload, and resumes from local files", (*testCluster).testResumesFromLocalSave},
	{"an elastic gang shrinks for a higher tier, and both run", (*testCluster).testShrinks},
	{"gangs are moved and reclaimed, and resume", (*testCluster).testMovesAndReclaims},
	{"a gang that would run into maintenance waits", (*testCluster).testMaintenance},
	{"a held gang waits, and reorder changes the queue", (*testCluster).testHoldsAndReorders},
}

// explain returns the output of gangd explain -json.
func (c *testCluster) explain(id gang.ID) ganginfo.Explanation {
	c.t.Helper()
	var explanation ganginfo.Explanation
	must(c.t, json.Unmarshal([]byte(c.run("gangd", "explain", "-json", string(id))), &explanation))
	return explanation
}

// awaitPreemptible waits until the gangs have run long enough to be preempted.
func (c *testCluster) awaitPreemptible(ids ...gang.ID) {
	c.t.Helper()
	c.eventually(waitTimeout, "no gang is protected from preemption", func() string {
		for _, id := range ids {
			var explanation ganginfo.Explanation
			must(c.t, c.get("/v1/gangs/"+string(id)+"/explain", &explanation))
			if explanation.Protected != 0 {
				return fmt.Sprintf("%s is protected until %s", id, time.UnixMilli(explanation.Protected))
			}
		}
		return ""
	})
}

func (c *testCluster) shares() client.Shares {
	c.t.Helper()
	var s client.Shares
	must(c.t, json.Unmarshal([]byte(c.run("gangd", "shares", "-json")), &s))
	return s
}

// heldGPUs returns the number of GPUs that gangd nodes shows as held.
func (c *testCluster) heldGPUs() int {
	n := 0
	for _, node := range c.nodes() {
		for _, g := range node.GPUs {
			if g.Gang != "" {
				n++
			}
		}
	}
	return n
}

func (c *testCluster) testPreemptsBackgroundWork() {
	background := make([]gang.ID, 4)
	for i := range background {
		file := gangFile(fmt.Sprint("bulk", i), shape(4, 4, `tier = "background"`, `tenant = "bulk"`), pacedParams(1500*time.Millisecond)+slowFirstAttempt(8))
		background[i] = c.acceptedID(c.post("/v1/gangs", file))
	}
	for _, id := range background {
		c.awaitState(id, waitTimeout, gang.Running)
	}
	c.awaitPreemptible(background...)
	submitted := time.Now()
	id := c.submit(gangFile("draft", shape(8, 8, `tier = "interactive"`, `tenant = "people"`), pacedParams(100*time.Millisecond)))
	s := c.awaitState(id, waitTimeout, gang.Running, gang.Finishing, gang.Succeeded)
	c.t.Logf("the interactive gang runs %s after its submission; decided after %d ms", time.Since(submitted).Round(time.Millisecond), s.Times.Decided-s.Accepted)

	c.eventually(waitTimeout, "shares and nodes agree", func() string { // a gang may start between the two requests
		sum := c.shares()
		held := c.heldGPUs()
		running := 0
		for _, r := range sum.Tenants {
			running += r.Running
		}
		return missingUnless(running > 0 && running == sum.Running && sum.Running+sum.Free == sum.Capacity && sum.Capacity == 16 && held <= sum.Running,
			"tenants run on %d GPUs, shares reports %d running and %d free of %d; nodes show %d held", running, sum.Running, sum.Free, sum.Capacity, held)
	})
	stopped := 0
	for _, low := range background {
		explanation := c.explain(low)
		if len(explanation.Attempts) == 0 || explanation.Attempts[0].Why == "" { // a gang that was not preempted may have ended
			continue
		}
		stopped++
		a := explanation.Attempts[0]
		if a.Cause != "preempted" || a.For != id || a.LostGPUMillis < 4*protectedTime.Milliseconds() || explanation.Failures != 0 {
			c.t.Errorf("%s has the attempt %+v and %d failures, want a preemption for the interactive gang, with lost work and no failure", low, a, explanation.Failures)
		}
		text := c.run("gangd", "explain", string(low))
		c.requireContains(text, "preempted, hard", string(id), "GPU-s")
		c.t.Logf("gangd explain %s\n%s", low, text)
		c.requireRecordedPreemption(low, id)
	}
	if stopped != 2 {
		c.t.Errorf("%d gangs of 4 GPUs were stopped for one of 8, want 2", stopped)
	}
	for _, each := range append(background, id) {
		c.awaitState(each, 2*waitTimeout, gang.Succeeded)
	}
	c.requireChargesMatchUsage()
}

func (c *testCluster) testMaintenance() {
	c.requireContains(c.run("gangd", "maintenance", "power", "-all", "-from", "1m", "-until", "1h"), "power")
	id := c.submit(gangFile("long", shape(8, 8, `estimate = "10m"`), pacedParams(50*time.Millisecond)))
	c.eventually(waitTimeout, "the gang waits for the maintenance window", func() string {
		if explanation := c.explain(id); explanation.Code != client.WaitMaintenance {
			return fmt.Sprintf("%s, %s: %s", explanation.State, explanation.Code, explanation.Reason)
		}
		return ""
	})
	text := c.run("gangd", "explain", string(id))
	c.requireContains(text, string(client.WaitMaintenance), "power")
	c.t.Logf("gangd explain %s\n%s", id, text)
	c.requireContains(c.run("gangd", "maintenance", "power", "-delete", "-json"), `"windows": []`)
	c.awaitState(id, waitTimeout, gang.Succeeded)
	c.run("gangd", "maintenance", "now", "-node", "client-0", "-until", "1h")
	c.eventually(waitTimeout, "the node is under maintenance", func() string {
		for _, n := range c.nodes() {
			if n.Name == "client-0" && n.State != client.NodeMaintenance {
				return fmt.Sprintf("%s: %s", n.State, n.Why)
			}
		}
		return ""
	})
	c.t.Logf("gangd nodes\n%s", c.run("gangd", "nodes"))
	c.run("gangd", "maintenance", "now", "-delete")
}

// requireRecordedPreemption requires that a replay of the agent's recording shows the preemption.
func (c *testCluster) requireRecordedPreemption(stopped, preemptor gang.ID) {
	c.t.Helper()
	c.eventually(waitTimeout, "the recording shows the preemption", func() string {
		text := c.run("gangd", "sim", "-replay", filepath.Join(c.dir, "gangd-0", "record.jsonl"), "-explain", string(stopped))
		if !strings.Contains(text, "preempted, hard, for "+string(preemptor)) {
			return text
		}
		c.t.Logf("gangd sim -replay record.jsonl -explain %s\n%s", stopped, text)
		return ""
	})
}

// requireChargesMatchUsage waits until the cluster is idle, and requires that each tenant was charged what its gangs used.
func (c *testCluster) requireChargesMatchUsage() {
	c.t.Helper()
	c.awaitIdle(waitTimeout)
	used := make(map[string]int64)
	var all struct{ Gangs []ganginfo.Status }
	must(c.t, c.get("/v1/gangs?limit=1000", &all))
	for _, g := range all.Gangs {
		used[g.Tenant] += g.GPUMillis
	}
	for _, r := range c.shares().Tenants {
		if r.GPUMillis != used[r.Name] || r.Running != 0 {
			c.t.Errorf("tenant %s was charged %d GPU-ms, want the %d that its gangs used; it holds %d GPUs, want 0", r.Name, r.GPUMillis, used[r.Name], r.Running)
		}
	}
	c.t.Logf("gangd shares\n%s", c.run("gangd", "shares"))
}

func (c *testCluster) testShrinks() {
	low := c.submit(gangFile("wide", shape(16, 8, `tier = "background"`, `estimate = "10m"`, `elastic = { "8" = "20m", "16" = "10m" }`), pacedParams(1500*time.Millisecond)+slowFirstAttempt(4)))
	c.awaitState(low, waitTimeout, gang.Running)
	c.awaitPreemptible(low)
	high := c.submit(gangFile("quick", shape(8, 8, `tier = "interactive"`), pacedParams(1500*time.Millisecond)))
	c.awaitState(high, waitTimeout, gang.Running)
	s := c.awaitState(low, waitTimeout, gang.Running)
	if a := s.Attempts[0]; a.Cause != "resized" || a.For != high || s.Members.GPUs() != 8 {
		c.t.Errorf("the gang runs on %v after the attempt %+v, want 8 GPUs after a resize for the interactive gang", s.Members, a)
	}
	c.requireContains(c.run("gangd", "explain", string(low)), "resized, hard", string(high))
	c.requireRecordedGPUs(s)
	for _, id := range []gang.ID{high, low} {
		c.awaitState(id, 2*waitTimeout, gang.Succeeded)
	}
}

func (c *testCluster) testHoldsAndReorders() {
	busy := c.submit(gangFile("busy", shape(16, 8), longParams))
	one := c.submit(gangFile("one", shape(16, 8), briefParams))
	two := c.submit(gangFile("two", shape(16, 8), briefParams))
	c.run("gangd", "hold", string(one))
	three := c.submit(gangFile("three", shape(16, 8), briefParams))
	c.requireContains(c.run("gangd", "reorder", "-before", string(two), string(three)), string(three))
	c.requireContains(c.run("gangd", "explain", string(one)), "= "+string(client.WaitHeld))
	c.run("gangd", "cancel", string(busy))
	for _, id := range []gang.ID{three, two} {
		c.awaitState(id, 2*waitTimeout, gang.Succeeded)
	}
	a, b := c.status(three), c.status(two)
	if a.Times.Decided >= b.Times.Decided {
		c.t.Errorf("%s was moved before %s, and started %d ms after it", three, two, a.Times.Decided-b.Times.Decided)
	}
	if s := c.status(one); s.State != gang.Queued {
		c.t.Errorf("the held gang is %s, want queued", s.State)
	}
	if out := c.requireExit(1, "gangd", "hold", string(two)); !strings.Contains(out, gang.ErrNotWaiting.Error()) {
		c.t.Errorf("holding an ended gang printed %q, want ErrNotWaiting", out)
	}
	c.run("gangd", "release", string(one))
	c.awaitState(one, waitTimeout, gang.Succeeded)
}
