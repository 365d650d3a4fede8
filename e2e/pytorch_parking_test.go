package e2e

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func init() { pytorchSubtests = append(pytorchSubtests, subtest{name: "parking", run: testParking}) }

// testParking leaves one GPU free on each node, so that all gangs must share the same two lanes.
func testParking(t *testing.T, c *testCluster) {
	c.occupyGPUs(14, 7)
	t.Run("eviction", func(t *testing.T) { c.with(t).testEvictsByValue() })
	t.Run("three Wan models", func(t *testing.T) { c.with(t).testAlternatesWanModels() })
}

// sharedLanes runs gangs of one template, and requires all of them to use the first one's lanes.
type sharedLanes struct {
	*testCluster
	templateName string
	firstLanes   []gang.LaneID
	gangs        []gang.ID
}

func (l *sharedLanes) start(model, params string, attributes ...string) gang.ID {
	attributes = append(attributes, fmt.Sprintf("model = %q", model))
	id := l.submitForTest(withTemplate(l.templateName, gangFile("parked", shape(2, 1, attributes...), params)))
	l.gangs = append(l.gangs, id)
	return id
}

func (l *sharedLanes) requireSuccess(id gang.ID, attempt int) ganginfo.Status {
	l.t.Helper()
	s := l.awaitState(id, wanTimeout, gang.Succeeded)
	lanes := []gang.LaneID{s.Members[0].Lane, s.Members[1].Lane}
	slices.Sort(lanes)
	if l.firstLanes == nil {
		l.firstLanes = lanes
	}
	if s.Attempt != attempt || !slices.Equal(lanes, l.firstLanes) {
		l.t.Fatalf("%s ended in attempt %d on %v, want attempt %d on %v: %+v", id, s.Attempt, lanes, attempt, l.firstLanes, s.Attempts)
	}
	return s
}

// awaitModels waits until both lanes have these models in RAM, within their budgets.
func (l *sharedLanes) awaitModels(active string, parked ...string) {
	l.t.Helper()
	l.eventually(waitTimeout, fmt.Sprintf("%v are parked beside %s", parked, active), func() string {
		var response struct{ Nodes []client.NodeStatus }
		l.getFromLeader("/v1/cluster", &response)
		for _, n := range response.Nodes {
			var names []string
			for _, lane := range n.Parking {
				if lane.UsedBytes > lane.BudgetBytes {
					l.t.Fatalf("a lane exceeds its budget: %+v", lane)
				}
				for _, m := range lane.Parked {
					names = append(names, gang.ModelName(m.Model))
				}
			}
			slices.Sort(names)
			if len(n.Parking) != 1 || gang.ModelName(n.Parking[0].Active) != active || !slices.Equal(names, parked) {
				return fmt.Sprintf("%s has %+v", n.Name, n.Parking)
			}
		}
		return ""
	})
}

// testEvictsByValue gives each lane a budget for two models, and a memory limit that three would exceed. The lane
// must keep the model that was used most often.
func (c *testCluster) testEvictsByValue() {
	c.registerVariant("two-of-three", []string{"-model-mib", "128", "-fail-wake", "unwakeable"},
		`memory = 2048 + var.park_mib`, `memory = 380`, `default     = 0`, `default = 270`)
	l := &sharedLanes{testCluster: c, templateName: "two-of-three"}
	for _, model := range []string{"popular", "popular", "popular", "popular", "rare", "new"} {
		l.requireSuccess(l.start(model, briefParams), 1)
	}
	l.awaitModels("new", "popular") // although "rare" was used more recently
	for _, model := range []string{"unwakeable", "popular", "unwakeable"} {
		l.requireSuccess(l.start(model, briefParams, "infra_retries = 0"), 1)
	}
}

var wanLoad = regexp.MustCompile(`loaded \S*/([0-9a-f]{64})\S* into RAM`)

// testAlternatesWanModels runs the shipped runner and template at their default settings.
func (c *testCluster) testAlternatesWanModels() {
	models := c.pushWanModels("ant", "bee", "cat")
	c.registerWan("/only/in/the/registry")
	params := func(steps int) string { return fmt.Sprintf("width = 48\nheight = 48\nframes = 9\nsteps = %d", steps) }
	l := &sharedLanes{testCluster: c, templateName: "diffusers"}
	videos := make(map[string]string) // the video's hash, keyed by model name
	check := func(model string, s ganginfo.Status) {
		if want, seen := videos[model]; seen && s.Artifact.SHA256 != want {
			c.t.Errorf("gang %s produced a different video than the first gang of model %s", s.ID, model)
		}
		videos[model] = s.Artifact.SHA256
	}
	var firstStep []int64
	for i := range 12 {
		s := l.requireSuccess(l.start(models[i%3], params(2), `reuse = "any"`), 1)
		check(models[i%3], s)
		firstStep = append(firstStep, s.Times.Stepped-s.Accepted)
	}
	c.t.Logf("submission to first step: %v ms", firstStep)
	if distinct := slices.Compact(slices.Sorted(maps.Values(videos))); len(distinct) != 3 {
		c.t.Errorf("the models made the videos %v, want three different ones", videos)
	}
	l.awaitModels("cat", "ant", "bee")
	c.t.Log(c.run("gangd", "status", "-verbose"))

	victim := l.start("ant", params(5000), `reuse = "any"`, `tier = "background"`, `estimate = "1h"`, "checkpoint {}")
	c.awaitWanCheckpoint(victim, 1)
	check("bee", l.requireSuccess(l.start("bee", params(2), `reuse = "any"`, `tier = "interactive"`), 1))
	if s := c.awaitWanCheckpoint(victim, 2); s.Attempts[0].SavedStep == 0 {
		c.t.Errorf("the victim did not resume: %+v", s.Attempts)
	}
	c.run("gangd", "cancel", string(victim))
	c.awaitState(victim, waitTimeout, gang.Cancelled)

	reads := make(map[string]int) // the number of loads, keyed by model version
	for _, id := range l.gangs {
		for _, match := range wanLoad.FindAllStringSubmatch(c.run("gangd", "logs", string(id)), -1) {
			reads[match[1]]++
		}
	}
	if !slices.Equal(slices.Collect(maps.Values(reads)), []int{2, 2, 2}) {
		c.t.Errorf("the models were read %v times, want once in each of two lanes", reads)
	}

	// The reference is a new process that parks nothing. Each one has to import PyTorch, which is slow.
	for _, model := range models[scaled(2, 0):] {
		fresh := &sharedLanes{testCluster: c, templateName: "diffusers"}
		check(model, fresh.requireSuccess(fresh.start(model, params(2), `reuse = "never"`), 1))
	}
}

// pushWanModels pushes a tiny Wan model with different weights under each name.
func (c *testCluster) pushWanModels(names ...string) []string {
	dir := tinyWanModel(c.t.(*testing.T))
	retrainWan(c.t.(*testing.T), dir) // skip this version, because testWanRollout needs it to be new to the registry
	for _, name := range names {
		retrainWan(c.t.(*testing.T), dir)
		c.run("gangd", "model", "push", name, dir)
	}
	return names
}
