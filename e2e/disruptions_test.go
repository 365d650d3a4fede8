package e2e

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/sim/soak"
)

// shortSteps is the number of steps of a short gang. The tests interrupt one such gang after each step.
const shortSteps = 8

// disturbanceSubtest returns a subtest that disturbs gangs on four nodes, and then deletes their checkpoints.
func disturbanceSubtest(name string, run func(*testCluster)) subtest {
	return subtest{name: name, run: func(_ *testing.T, c *testCluster) {
		c.t.Cleanup(c.cancelAll)
		run(c)
		c.awaitIdle(waitTimeout)
		c.deleteCheckpoints()
	}}
}

// submitShortGang submits a gang of two ranks that runs for shortSteps.
func (c *testCluster) submitShortGang(name, extraParams string) gang.ID {
	return c.submit(gangFile(name, shape(2, 2, "checkpoint {}"),
		fmt.Sprintf("%sseed = 6\nsampler = \"dpmpp_2m_sde\"\nsteps = %d\n%s", smallParams, shortSteps, extraParams)))
}

// requireSameVideos waits until the gangs succeed, and requires each to produce the same video as the first, which is
// undisturbed. It returns how many took more than one attempt.
func (c *testCluster) requireSameVideos(ids []gang.ID) (disturbed int) {
	c.t.Helper()
	var want string
	for i, id := range ids {
		s := c.awaitState(id, 2*waitTimeout, gang.Succeeded)
		if i == 0 {
			want = s.Artifact.SHA256
			continue
		}
		if s.Artifact.SHA256 != want {
			c.t.Errorf("%s produced the video %s in attempt %d, want %s as in the undisturbed run", id, s.Artifact.SHA256, s.Attempt, want)
		}
		if a := s.Attempts[0]; s.Attempt > 1 {
			disturbed++
			c.t.Logf("%s: %s %s, step %d was saved", id, a.Cause, a.Mode, a.SavedStep)
		}
	}
	return disturbed
}

func (c *testCluster) testRankDiesAfterEachStep() {
	ids := []gang.ID{c.submitShortGang("undisturbed", "")}
	for step := range shortSteps {
		ids = append(ids, c.submitShortGang(fmt.Sprint("dies", step), fmt.Sprintf("step_ms = 200\nexit = {\n rank = %d\n step = %d\n attempt = 1\n code = 1\n}\n", step%2, step)))
	}
	if n := c.requireSameVideos(ids); n != shortSteps {
		c.t.Errorf("%d of %d gangs lost a rank, want all", n, shortSteps)
	}
}

// testMovesAfterEachStep starts gangs that each pause after a different step, and drains their nodes.
func (c *testCluster) testMovesAfterEachStep() {
	ids := []gang.ID{c.submitShortGang("undisturbed", "")}
	c.awaitState(ids[0], waitTimeout, gang.Succeeded)
	for step := 1; step < shortSteps; step++ {
		ids = append(ids, c.submitShortGang(fmt.Sprint("moves", step), fmt.Sprintf("step_ms = 300\nslow = {\n rank = 0\n step = %d\n attempt = 1\n ms = 4000\n}\n", step)))
	}
	var nodes []string
	for i, id := range ids[1:] {
		c.eventually(waitTimeout, "the gang reaches its slow step", func() string {
			s := c.status(id)
			if s.Progress == nil || s.Progress.Step <= i {
				return fmt.Sprintf("the gang is %s, at %+v: %s%s", s.State, s.Progress, s.Why, s.Reason)
			}
			if !slices.Contains(nodes, s.Lanes[0].Node) {
				nodes = append(nodes, s.Lanes[0].Node)
			}
			return ""
		})
	}
	for _, node := range nodes {
		defer c.startDrain(node)()
	}
	for _, id := range ids[1:] {
		c.eventually(waitTimeout, "the gang's first attempt ends", func() string {
			if s := c.status(id); s.Attempt == 1 && s.State != gang.Queued && !s.State.Terminal() {
				return fmt.Sprintf("the gang is %s, at %+v", s.State, s.Progress)
			}
			return ""
		})
	}
	if n := c.requireSameVideos(ids); n < shortSteps/2 { // on a busy machine, the others may finish before the drain
		c.t.Errorf("%d of %d gangs moved, want at least half", n, shortSteps-1)
	}
}

// testKeeperLoss kills keepers while a checkpoint is partly written.
func (c *testCluster) testKeeperLoss() {
	submit := func(name, extraParams string) gang.ID {
		return c.submit(gangFile(name, shape(4, 2, "checkpoint {}"), smallParams+"seed = 8\nsteps = 40\n"+extraParams))
	}
	ids := []gang.ID{submit("undisturbed", ""), submit("bereft", "step_ms = 100"+slowFirstAttempt(20))}
	for attempt := 1; attempt <= 2; attempt++ {
		var s ganginfo.Status
		c.eventually(waitTimeout, "the attempt has a checkpoint", func() string {
			s = c.status(ids[1])
			if s.Attempt < attempt || s.State != gang.Running || len(s.Saved) == 0 || s.Saved[0].Attempt < attempt {
				return fmt.Sprintf("the gang is %s at attempt %d, %+v: %s%s", s.State, s.Attempt, s.Progress, s.Why, s.Reason)
			}
			return ""
		})
		keeper := c.ranks(s)[2*(attempt-1)].parent // first the keeper of member 0, which commits checkpoints, then the keeper of member 1
		left := c.countBlobs(".partial")
		for deadline := time.Now().Add(5 * time.Second); c.countBlobs(".partial") <= left && time.Now().Before(deadline); {
			// Busy-wait: a partial object exists too briefly for a sleeping poll to see it.
		}
		must(c.t, syscall.Kill(keeper, syscall.SIGKILL))
		c.t.Logf("attempt %d lost a keeper; %d objects are half written, step %d was the newest that was saved", attempt, c.countBlobs(".partial"), s.Saved[0].Step)
	}
	if n := c.requireSameVideos(ids); n != 1 {
		c.t.Errorf("the gang needed only one attempt, although its keepers were killed")
	}
}

// testRepeatedDisruptions disrupts one gang of 16 GPUs repeatedly, after random steps.
func (c *testCluster) testRepeatedDisruptions() {
	random := rand.New(rand.NewPCG(soak.Seed(c.t), 0))
	file := func(name string, step time.Duration) string {
		return gangFile(name, shape(16, 8, `tier = "background"`, `estimate = "10m"`, `elastic = { "8" = "20m", "16" = "10m" }`, "checkpoint {}"),
			fmt.Sprintf("%sseed = 7\nsampler = \"dpmpp_2m_sde\"\nsteps = 160\nstep_ms = %d\n", smallParams, step.Milliseconds()))
	}
	want := c.awaitState(c.submit(file("undisturbed", 0)), waitTimeout, gang.Succeeded).Artifact.SHA256
	id := c.submit(file("eventful", 150*time.Millisecond))
	events := []struct {
		name   string
		inject func(*testCluster, ganginfo.Status) (repair func())
	}{
		{"the gang shrinks to 8 GPUs, and grows to 16 again", (*testCluster).shrinkAndGrow},
		{"a rank is killed", func(c *testCluster, s ganginfo.Status) func() {
			c.ranks(s)[random.IntN(s.Members.GPUs())].kill(c.t)
			return func() {}
		}},
		{"a GPU fails", (*testCluster).failGPU},
		{"a higher tier preempts", (*testCluster).preemptBriefly},
		{"a node is drained", (*testCluster).drainFirstMember},
	}
	// The resize stays first: after a failure the gang avoids the affected nodes, and may not find 8 GPUs.
	others := events[1:]
	random.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	for _, e := range events {
		var s ganginfo.Status
		pollsLeft := 1 + random.IntN(4)
		c.eventually(waitTimeout, "the gang makes progress", func() string {
			s = c.status(id)
			if s.State.Terminal() {
				c.t.Fatalf("the gang is %s before all faults were injected: %s", s.State, s.Why)
			}
			if s.State != gang.Running || len(s.Saved) == 0 || s.Members.GPUs() != 16 || s.Progress.Step < s.Saved[0].Step+1 {
				return fmt.Sprintf("the gang is %s on %d GPUs, at %+v: %s%s", s.State, s.Members.GPUs(), s.Progress, s.Why, s.Reason)
			}
			pollsLeft--
			if pollsLeft > 0 {
				return "waiting for a few more polls"
			}
			return ""
		})
		c.t.Logf("attempt %d, step %d of %d: %s", s.Attempt, s.Progress.Step, s.Progress.Steps, e.name)
		repair := e.inject(c, s)
		c.eventually(waitTimeout, "the gang runs again after: "+e.name, func() string {
			if now := c.status(id); now.Attempt == s.Attempt || now.State != gang.Running {
				return fmt.Sprintf("the gang is %s at attempt %d, %+v: %s%s", now.State, now.Attempt, now.Progress, now.Why, now.Reason)
			}
			return ""
		})
		repair()
	}
	s := c.awaitState(id, 2*waitTimeout, gang.Succeeded)
	for i, a := range s.Attempts {
		c.t.Logf("attempt %d: %q, %s; step %d was saved, %.1f GPU-s were lost: %s", i+1, a.Cause, a.Mode, a.SavedStep, float64(a.LostGPUMillis)/1000, a.Why)
	}
	if s.Artifact.SHA256 != want {
		c.t.Errorf("attempt %d produced the video %s, want %s as in the undisturbed run", s.Attempt, s.Artifact.SHA256, want)
	}
}

func (c *testCluster) failGPU(s ganginfo.Status) (repair func()) {
	node := s.Lanes[1].NodeName
	c.appendGPUFault(node, "xid 79 gpu 3")
	return func() { c.appendGPUFault(node, "recover all") }
}

func (c *testCluster) drainFirstMember(s ganginfo.Status) (repair func()) {
	return c.startDrain(s.Members[0].Node)
}

func (c *testCluster) startDrain(node string) (repair func()) {
	c.run("nomad", "node", "drain", "-enable", "-detach", "-deadline", "1m", "-yes", node)
	return func() {
		c.run("nomad", "node", "drain", "-disable", "-yes", node)
		c.run("nomad", "node", "eligibility", "-enable", node)
	}
}

// preemptBriefly preempts the gang with a short one that takes the whole cluster.
func (c *testCluster) preemptBriefly(s ganginfo.Status) (repair func()) {
	c.awaitHealthyGPUs()
	c.awaitPreemptible(s.ID)
	c.awaitState(c.submit(gangFile("urgent", shape(32, 8, `tier = "interactive"`), for32Ranks(briefParams))), waitTimeout, gang.Succeeded)
	return func() {}
}

// awaitHealthyGPUs waits until all nodes are ready and all GPUs are healthy.
func (c *testCluster) awaitHealthyGPUs() {
	c.t.Helper()
	c.eventually(waitTimeout, "all GPUs are healthy", func() string {
		for _, n := range c.nodes() {
			if n.State != client.NodeReady {
				return fmt.Sprintf("%s is %s: %s", n.Name, n.State, n.Why)
			}
			for _, g := range n.GPUs {
				if !g.Healthy {
					return fmt.Sprintf("GPU %d of %s is unhealthy: %s", g.Index, n.Name, g.Reason)
				}
			}
		}
		return ""
	})
}

func (c *testCluster) shrinkAndGrow(s ganginfo.Status) (repair func()) {
	c.awaitHealthyGPUs()
	c.awaitPreemptible(s.ID)
	id := c.submit(gangFile("beside", shape(24, 8, `tier = "interactive"`), for32Ranks(longParams)))
	c.eventually(waitTimeout, "the gang runs on 8 GPUs", func() string {
		if now := c.status(s.ID); now.State != gang.Running || now.Members.GPUs() != 8 {
			return fmt.Sprintf("the gang is %s on %d GPUs: %s%s", now.State, now.Members.GPUs(), now.Why, now.Reason)
		}
		return ""
	})
	c.cancel(id)
	c.eventually(waitTimeout, "the gang runs on 16 GPUs again", func() string {
		if now := c.status(s.ID); now.State != gang.Running || now.Members.GPUs() != 16 {
			return fmt.Sprintf("the gang is %s on %d GPUs, at %+v: %s%s", now.State, now.Members.GPUs(), now.Progress, now.Why, now.Reason)
		}
		return ""
	})
	return func() {}
}
