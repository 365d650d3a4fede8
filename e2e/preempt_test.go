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

// protected is how long the gangs of startGangsCluster run before they may be preempted.
const protected = 2 * time.Second

// worthPreempting overrides the learned estimate, which may be so short that a gang of a higher tier waits for the
// victim's warm lanes instead of preempting it.
const worthPreempting = `estimate = "1h"`

var preemptionScenarios = []scenario{
	{"an interactive gang starts on a cluster full of background work", (*testCluster).preemptsBackgroundWork},
	{"a plain program yields before its upload, and resumes from local files", (*testCluster).resumesFromLocalSave},
	{"an elastic gang shrinks to make room, and both run", (*testCluster).shrinks},
	{"gangs are moved and reclaimed, and resume", (*testCluster).movesAndReclaims},
	{"a gang that would run into maintenance waits", (*testCluster).maintenance},
	{"a gang that is held waits, and gangs change their places", (*testCluster).holdsAndReorders},
}

// explain returns the output of gangd explain -json.
func (c *testCluster) explain(id gang.ID) ganginfo.Explanation {
	c.t.Helper()
	var o ganginfo.Explanation
	must(c.t, json.Unmarshal([]byte(c.run("gangd", "explain", "-json", string(id))), &o))
	return o
}

// awaitPreemptible waits until the gangs have run long enough to be preempted.
func (c *testCluster) awaitPreemptible(ids ...gang.ID) {
	c.t.Helper()
	c.eventually(waitTimeout, "nobody is protected", func() string {
		for _, id := range ids {
			var o ganginfo.Explanation
			must(c.t, c.get("/v1/gangs/"+string(id)+"/explain", &o))
			if o.Protected != 0 {
				return fmt.Sprintf("%s is, until %s", id, time.UnixMilli(o.Protected))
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

func (c *testCluster) preemptsBackgroundWork() {
	background := make([]gang.ID, 4)
	for i := range background {
		file := gangFile(fmt.Sprint("bulk", i), shape(4, 4, `tier = "background"`, `tenant = "bulk"`), paced(1500*time.Millisecond)+slowFirstAttempt(8))
		background[i] = c.acceptedID(c.post("/v1/gangs", file))
	}
	for _, id := range background {
		c.awaitState(id, waitTimeout, gang.Running)
	}
	c.awaitPreemptible(background...)
	submitted := time.Now()
	id := c.submit(gangFile("draft", shape(8, 8, `tier = "interactive"`, `tenant = "people"`), paced(100*time.Millisecond)))
	s := c.awaitState(id, waitTimeout, gang.Running, gang.Finishing, gang.Succeeded)
	c.t.Logf("the interactive gang runs %s after it was asked for; decided after %d ms", time.Since(submitted).Round(time.Millisecond), s.Times.Decided-s.Accepted)

	c.eventually(waitTimeout, "shares and nodes agree", func() string { // a gang may start between the two requests
		sum := c.shares()
		held := c.heldGPUs()
		running := 0
		for _, r := range sum.Tenants {
			running += r.Running
		}
		return missingUnless(running > 0 && running == sum.Running && sum.Running+sum.Free == sum.Capacity && sum.Capacity == 16 && held <= sum.Running,
			"tenants run on %d GPUs, %d are said to be running and %d free of %d; nodes show %d held", running, sum.Running, sum.Free, sum.Capacity, held)
	})
	stopped := 0
	for _, low := range background {
		o := c.explain(low)
		if len(o.Attempts) == 0 || o.Attempts[0].Why == "" { // a gang that was not preempted may have ended
			continue
		}
		stopped++
		a := o.Attempts[0]
		if a.Cause != "preempted" || a.For != id || a.LostGPUMillis < 4*protected.Milliseconds() || o.Failures != 0 {
			c.t.Errorf("%s: %+v, failures %d", low, a, o.Failures)
		}
		text := c.run("gangd", "explain", string(low))
		c.contains(text, "preempted, hard", string(id), "GPU-s")
		c.t.Logf("gangd explain %s\n%s", low, text)
		c.requireRecordedPreemption(low, id)
	}
	if stopped != 2 {
		c.t.Errorf("%d gangs of 4 GPUs were stopped for one of 8", stopped)
	}
	for _, each := range append(background, id) {
		c.awaitState(each, 2*waitTimeout, gang.Succeeded)
	}
	c.requireChargesMatchUsage()
}

func (c *testCluster) maintenance() {
	c.contains(c.run("gangd", "maintenance", "power", "-all", "-from", "1m", "-until", "1h"), "power")
	id := c.submit(gangFile("long", shape(8, 8, `estimate = "10m"`), paced(50*time.Millisecond)))
	c.eventually(waitTimeout, "it waits for the window", func() string {
		if o := c.explain(id); o.Code != client.WaitMaintenance {
			return fmt.Sprintf("%s, %s: %s", o.State, o.Code, o.Reason)
		}
		return ""
	})
	text := c.run("gangd", "explain", string(id))
	c.contains(text, string(client.WaitMaintenance), "power")
	c.t.Logf("gangd explain %s\n%s", id, text)
	c.contains(c.run("gangd", "maintenance", "power", "-delete", "-json"), `"windows": []`)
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
	c.eventually(waitTimeout, "the recording tells of the stop", func() string {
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
			c.t.Errorf("tenant %s was charged %d GPU-ms, its gangs used %d; it runs on %d", r.Name, r.GPUMillis, used[r.Name], r.Running)
		}
	}
	c.t.Logf("gangd shares\n%s", c.run("gangd", "shares"))
}

func (c *testCluster) shrinks() {
	low := c.submit(gangFile("wide", shape(16, 8, `tier = "background"`, `estimate = "10m"`, `elastic = { "8" = "20m", "16" = "10m" }`), paced(1500*time.Millisecond)+slowFirstAttempt(4)))
	c.awaitState(low, waitTimeout, gang.Running)
	c.awaitPreemptible(low)
	high := c.submit(gangFile("quick", shape(8, 8, `tier = "interactive"`), paced(1500*time.Millisecond)))
	c.awaitState(high, waitTimeout, gang.Running)
	s := c.awaitState(low, waitTimeout, gang.Running)
	if a := s.Attempts[0]; a.Cause != "resized" || a.For != high || s.Members.GPUs() != 8 {
		c.t.Errorf("it runs on %v; its first attempt is kept as %+v", s.Members, a)
	}
	c.contains(c.run("gangd", "explain", string(low)), "resized, hard", string(high))
	c.requireRecordedGPUs(s)
	for _, id := range []gang.ID{high, low} {
		c.awaitState(id, 2*waitTimeout, gang.Succeeded)
	}
}

func (c *testCluster) holdsAndReorders() {
	busy := c.submit(gangFile("busy", shape(16, 8), long))
	one := c.submit(gangFile("one", shape(16, 8), brief))
	two := c.submit(gangFile("two", shape(16, 8), brief))
	c.run("gangd", "hold", string(one))
	three := c.submit(gangFile("three", shape(16, 8), brief))
	c.contains(c.run("gangd", "reorder", "-before", string(two), string(three)), string(three))
	c.contains(c.run("gangd", "explain", string(one)), "= "+string(client.WaitHeld))
	c.run("gangd", "cancel", string(busy))
	for _, id := range []gang.ID{three, two} {
		c.awaitState(id, 2*waitTimeout, gang.Succeeded)
	}
	a, b := c.status(three), c.status(two)
	if a.Times.Decided >= b.Times.Decided {
		c.t.Errorf("%s was moved before %s, and started %d ms after it", three, two, a.Times.Decided-b.Times.Decided)
	}
	if s := c.status(one); s.State != gang.Queued {
		c.t.Errorf("it is held, and %s", s.State)
	}
	if out := c.requireExit(1, "gangd", "hold", string(two)); !strings.Contains(out, gang.ErrNotWaiting.Error()) {
		c.t.Errorf("hold of one that has ended says %q", out)
	}
	c.run("gangd", "release", string(one))
	c.awaitState(one, waitTimeout, gang.Succeeded)
}
