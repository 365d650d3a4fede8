package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// testCheckpoints disturbs running gangs of 16 GPUs on three nodes. Each must resume from a checkpoint, and produce
// the same video as an undisturbed run.
func testCheckpoints(t *testing.T, c *testCluster) {
	want := c.awaitState(c.submit(savingGang("undisturbed", 0)), time.Minute, gang.Succeeded).Artifact.SHA256
	for _, s := range []struct {
		name    string
		disturb func(c *testCluster, s ganginfo.Status)
		// cause is the expected Cause of the first attempt. steps is the most steps that may be repeated.
		cause string
		steps int
	}{
		{"a rank is killed", (*testCluster).killOneRank, "", 8},
		{"a higher tier preempts", (*testCluster).preemptGang, "preempted", 0},
		{"a node is drained through Nomad", (*testCluster).drainGangNode, "drained", 0},
		{"a spot node is reclaimed", (*testCluster).sendSpotNotice, "spot", 0},
	} {
		t.Run(s.name, func(t *testing.T) {
			c := c.with(t)
			t.Cleanup(c.cancelAll)
			id := c.submit(savingGang("film", 250*time.Millisecond, slowFirstAttempt(8)))
			first := c.awaitFirstCheckpoint(id)
			s.disturb(c, first)
			c.eventually(waitTimeout, "the gang runs again", func() string {
				if now := c.status(id); now.Attempt < 2 || now.State != gang.Running && !now.State.Terminal() {
					return fmt.Sprintf("the gang is %s at attempt %d: %s%s", now.State, now.Attempt, now.Why, now.Reason)
				}
				return ""
			})
			done := c.awaitState(id, time.Minute, gang.Succeeded)
			if done.Artifact.SHA256 != want {
				c.t.Errorf("attempt %d produced the video %s, want %s as in the undisturbed run", done.Attempt, done.Artifact.SHA256, want)
			}
			a := c.status(id).Attempts[0]
			t.Logf("the first attempt ended by %q, %s, after step %d was saved; %.1f GPU-s were lost: %s", a.Cause, a.Mode, a.SavedStep, float64(a.LostGPUMillis)/1000, a.Why)
			if a.Cause != s.cause || a.SavedStep == 0 {
				t.Errorf("the first attempt is recorded as %+v, want the disturbance as its cause and a saved step", a)
			}
			c.awaitIdle(waitTimeout)
			c.deleteCheckpoints()
		})
	}
}

// savingGang returns a gang file whose video depends neither on the step time nor on the GPUs.
func savingGang(name string, step time.Duration, params ...string) string {
	return gangFile(name, shape(16, 8, `tier = "background"`, "checkpoint {}"),
		fmt.Sprintf("    seed = 5\n    steps = 20\n    sampler = \"dpmpp_2m_sde\"\n    step_ms = %d\n    frames = 16\n    clips = 2\n    width = 64\n    height = 64", step.Milliseconds())+strings.Join(params, ""))
}

// awaitFirstCheckpoint waits until a running gang has a checkpoint.
func (c *testCluster) awaitFirstCheckpoint(id gang.ID) ganginfo.Status {
	c.t.Helper()
	var s ganginfo.Status
	c.eventually(waitTimeout, "the gang has a checkpoint", func() string {
		s = c.status(id)
		if s.State == gang.Running && len(s.Saved) > 0 {
			return ""
		}
		return fmt.Sprintf("the gang is %s, at %+v: %s%s", s.State, s.Progress, s.Why, s.Reason)
	})
	return s
}

func (c *testCluster) killOneRank(s ganginfo.Status) {
	must(c.t, syscall.Kill(c.ranks(s)[11].pid, syscall.SIGKILL))
}

func (c *testCluster) preemptGang(s ganginfo.Status) {
	c.awaitPreemptible(s.ID)
	requested := time.Now()
	id := c.submit(gangFile("urgent", shape(16, 8, `tier = "interactive"`, "checkpoint {}"), briefParams))
	c.awaitState(id, waitTimeout, gang.Running, gang.Finishing, gang.Succeeded)
	c.t.Logf("the urgent gang ran %s after its submission", time.Since(requested).Round(time.Millisecond))
}

func (c *testCluster) drainGangNode(s ganginfo.Status) {
	node := s.Members[1].Node
	c.run("nomad", "node", "drain", "-enable", "-detach", "-deadline", "1m", "-yes", node)
	c.t.Cleanup(func() { c.run("nomad", "node", "eligibility", "-enable", node) })
	c.t.Cleanup(func() { c.run("nomad", "node", "drain", "-disable", "-yes", node) })
}

// sendSpotNotice sends a termination notice to a spot node, and checks that the gang leaves it in time.
func (c *testCluster) sendSpotNotice(s ganginfo.Status) {
	node := s.Lanes[1].NodeName
	within := 20 * time.Second
	notice := filepath.Join(c.dir, node, "spot")
	must(c.t, os.WriteFile(notice, []byte(within.String()+" the price rose\n"), 0o644))
	c.t.Cleanup(func() { must(c.t, os.Remove(notice)) })
	c.eventually(within, "the spot node is leaving and unused", func() string {
		for _, n := range c.nodes() {
			inUse := slices.ContainsFunc(n.GPUs, func(g client.GPUStatus) bool { return g.Lane != "" })
			if n.Name == node && (n.State != client.NodeLeaving || inUse) {
				return fmt.Sprintf("the node is %s (%s), in use: %t", n.State, n.Why, inUse)
			}
		}
		return ""
	})
}

// deleteCheckpoints deletes the ended gangs that have checkpoints, and waits until their checkpoints are gone.
func (c *testCluster) deleteCheckpoints() {
	c.t.Helper()
	c.eventually(waitTimeout, "checkpoints are removed", func() string {
		left, err := os.ReadDir(filepath.Join(filepath.Dir(c.dir), "blob", "checkpoints"))
		if err != nil && !os.IsNotExist(err) {
			return err.Error()
		}
		var names []string
		for _, e := range left {
			names = append(names, e.Name())
		}
		if len(names) > 0 {
			_, _ = c.tryRun("gangd", append([]string{"delete"}, names...)...) // a refused deletion is reported below
		}
		return strings.Join(names, ", ")
	})
}
