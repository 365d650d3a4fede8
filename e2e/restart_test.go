package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/sim/soak"
)

// loadingTemplate writes the reference template under the name "loading", and returns its path. Its runner loads
// slowly, so its gangs stay in the launching state for a while.
func (c *testCluster) loadingTemplate() string {
	c.t.Helper()
	template, err := os.ReadFile(filepath.Join(c.root, "jobspecs/ddim/ddim.nomad.hcl"))
	must(c.t, err)
	out := strings.NewReplacer(`job "ddim"`, `job "loading"`, "default     = []", `default     = ["-load", "500ms"]`).Replace(string(template))
	name := filepath.Join(c.dir, "loading.nomad.hcl")
	must(c.t, os.WriteFile(name, []byte(out), 0o644))
	return name
}

// testSurvivesGangdRestart stops and restarts gangd while one gang runs, another is launching and two wait.
func (c *testCluster) testSurvivesGangdRestart(t *testing.T, want referenceVideo) {
	random := rand.New(rand.NewPCG(soak.Seed(t), 0))
	within := func(limit time.Duration) time.Duration { return time.Duration(random.Int64N(int64(limit))) }
	for _, end := range sample(1, []struct {
		verb  string
		after time.Duration // counted from the launching gang's acceptance
	}{
		{"kill", within(500 * time.Millisecond)},
		{"kill", within(2500 * time.Millisecond)},
		{"stop", within(1500 * time.Millisecond)},
	}) {
		t.Run(fmt.Sprintf("%s after %s", end.verb, end.after.Round(time.Millisecond)), func(t *testing.T) {
			c := c.with(t)
			running := c.submit(want.gangFile("running", 150*time.Millisecond))
			before := c.awaitProgress(running)
			ranks := c.ranks(before)
			waiting := c.submitTogether("launching", "second", "third")
			<-time.After(end.after) // a fixed delay, because the test varies the moment of the restart
			states := c.states(waiting)
			began := time.Now()
			c.controlAgent(end.verb, "gangd-0")
			ended := time.Since(began)
			c.controlAgent("start", "gangd-0")
			t.Logf("gangd ended within %s and led again after %s; the other gangs were %v", ended.Round(10*time.Millisecond), time.Since(began).Round(10*time.Millisecond), states)
			// The gang may have finished by now, but no rank was replaced.
			for _, pid := range pids(c.ranks(before)) {
				if !slices.Contains(pids(ranks), pid) {
					t.Errorf("the ranks were processes %v, and now include %d", pids(ranks), pid)
				}
			}
			c.requireRunOnceInOrder(waiting)
			c.requireReferenceVideo(running, 1, want)
			c.awaitIdle(time.Minute)
		})
	}
}

func (c *testCluster) states(ids []gang.ID) []gang.State {
	c.t.Helper()
	var out []gang.State
	for _, id := range ids {
		out = append(out, c.status(id).State)
	}
	return out
}

// submitTogether submits gangs of 16 GPUs in one request, in the given order.
func (c *testCluster) submitTogether(names ...string) []gang.ID {
	c.t.Helper()
	var file strings.Builder
	for _, name := range names {
		file.WriteString(strings.Replace(gangFile(name, "  gpus = 16\n  gpus_per_node = 8", "    steps = 3\n    frames = 16\n    clips = 2\n    width = 64\n    height = 64"),
			`template = "ddim"`, `template = "loading"`, 1))
	}
	var ids []gang.ID
	for _, id := range strings.Fields(string(c.submit(file.String()))) {
		ids = append(ids, gang.ID(id))
	}
	if len(ids) != len(names) {
		c.t.Fatalf("submitted %d gangs, but got the IDs %v", len(names), ids)
	}
	return ids
}

// requireRunOnceInOrder requires that each gang succeeds in its first attempt, in lanes that were opened once, and
// that the gangs are placed in order.
func (c *testCluster) requireRunOnceInOrder(ids []gang.ID) {
	c.t.Helper()
	var decided []int64
	for _, id := range ids {
		var s ganginfo.Status
		c.eventually(time.Minute, fmt.Sprintf("gang %s succeeds", id), func() string {
			c.requireLanesOpenedOnce()
			s = c.status(id)
			if !s.State.Terminal() {
				return fmt.Sprintf("the gang is %s (attempt %d): %s%s", s.State, s.Attempt, s.Why, s.Reason)
			}
			return ""
		})
		if s.State != gang.Succeeded || s.Attempt != 1 {
			c.t.Fatalf("gang %s is %s at attempt %d, want success in the first: %s", id, s.State, s.Attempt, s.Why)
		}
		for _, m := range s.Members {
			c.requireAllocatedOnce(m.Lane)
		}
		decided = append(decided, s.Times.Decided)
	}
	if !slices.IsSorted(decided) {
		c.t.Errorf("gangs %v were placed at the times %v, want them in order", ids, decided)
	}
}

// requireLanesOpenedOnce requires that no lane's parent job has more than one dispatched child.
func (c *testCluster) requireLanesOpenedOnce() {
	c.t.Helper()
	children := make(map[string][]string)
	for _, job := range c.laneJobs() {
		if parent, _, child := strings.Cut(job, "/dispatch-"); child {
			children[parent] = append(children[parent], job)
		}
	}
	for parent, all := range children {
		if len(all) > 1 {
			c.t.Errorf("lane job %s was dispatched %d times: %v", parent, len(all), all)
		}
	}
}

// requireAllocatedOnce requires that Nomad has created exactly one allocation for a lane.
func (c *testCluster) requireAllocatedOnce(lane gang.LaneID) {
	c.t.Helper()
	stubs, _, err := c.nomad.Allocations().List(nil)
	must(c.t, err)
	var allocations []string
	for _, a := range stubs {
		if strings.Contains(a.JobID, string(lane)) {
			allocations = append(allocations, a.ID)
		}
	}
	if len(allocations) != 1 {
		c.t.Errorf("lane %s has the allocations %v, want one", lane, allocations)
	}
}
