package e2e

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

const switchTenant, switchGPUs = "switching", 16

// modelSwitches runs gangs that fill two nodes, so that all must use the same two lanes.
type modelSwitches struct {
	*testCluster
	gangs []gang.ID
	last  ganginfo.Status // the latest gang that succeeded
	video string          // the video hash of an undisturbed run
}

// switchFault selects the faults to inject during a model switch. They happen in the order of the fields.
type switchFault struct{ cancel, keeper, failover bool }

// testInterruptedSwitches injects faults while a lane wakes a parked model, or loads a new one.
func testInterruptedSwitches(t *testing.T, c *testCluster) {
	c.restartWithLaneIdle(time.Hour)
	t.Cleanup(func() {
		c.restartWithLaneIdle(laneIdle)
		c.awaitIdle(laneIdle + waitTimeout)
	})
	c.limitNodes(2)
	c.registerVariant("switching", []string{}, `default     = 0`, `default = 512`)
	s := &modelSwitches{testCluster: c}
	s.requireSuccess(s.start(s.newModel()), 1)
	for _, f := range sample(3, []struct {
		name string
		switchFault
	}{
		{"failover", switchFault{failover: true}},
		{"cancel", switchFault{cancel: true}},
		{"killed keeper", switchFault{keeper: true}},
		{"cancel and failover", switchFault{cancel: true, failover: true}},
		{"killed keeper and failover", switchFault{keeper: true, failover: true}},
	}) {
		for _, phase := range sample(1, []string{"wake", "load"}) {
			t.Run(f.name+" during a "+phase, func(t *testing.T) {
				s.testCluster = c.with(t)
				previous := gang.ModelName(s.last.Spec.Model)
				next := s.newModel()
				if phase == "wake" {
					s.requireSuccess(s.start(next), 1)
					previous, next = next, previous
				}
				s.interrupt(previous, next, f.switchFault)
			})
		}
	}
	s.testCluster = c
	s.requireChargedOnce()
}

func (s *modelSwitches) newModel() string {
	name := fmt.Sprint("switched", len(s.gangs))
	dir := s.t.TempDir()
	must(s.t, os.WriteFile(filepath.Join(dir, "weights"), []byte(name), 0o644))
	s.run("gangd", "model", "push", name, dir)
	return name
}

func (s *modelSwitches) start(model string) gang.ID {
	attributes := shape(switchGPUs, 8, fmt.Sprintf("model = %q\ntenant = %q", model, switchTenant), "infra_retries = 0", "checkpoint {}")
	id := s.submitForTest(withTemplate("switching", gangFile("switch", attributes, briefParams)))
	s.gangs = append(s.gangs, id)
	return id
}

// interrupt keeps one lane in the middle of a switch by stopping one of its ranks, and injects the faults. The other
// lane completes its switch.
func (s *modelSwitches) interrupt(previous, next string, f switchFault) {
	before := s.last
	ranks := s.ranks(s.last)
	held := ranks[0]
	attempt := 1
	must(s.t, syscall.Kill(held.pid, syscall.SIGSTOP))
	id := s.start(next)
	midSwitch := func() string {
		view := s.leaderView()
		a, b := view[before.Members[0].Lane], view[before.Members[1].Lane]
		return missingUnless(a.Switching && !b.Switching && gang.ModelName(a.Active) == next && b.Active == a.Active, "%+v", view)
	}
	s.eventually(waitTimeout, "one lane is switching", midSwitch)

	if f.cancel {
		s.cancel(id)
		s.awaitState(id, waitTimeout, gang.Cancelled)
	}
	if f.keeper {
		if agents := (failoverCluster{testCluster: s.testCluster}); f.failover {
			agents.signal(agents.leader(), syscall.SIGSTOP) // freeze the leader, so that only its successor learns of the loss
		}
		must(s.t, syscall.Kill(held.parent, syscall.SIGKILL))
		attempt++
	}
	if f.failover {
		s.replaceLeader()
		s.eventually(waitTimeout, "the new leader accepts gangs", func() string {
			a := s.post("/v1/gangs/plan", gangFile("probe", shape(1, 1, "checkpoint {}"), briefParams))
			return missingUnless(a.status == http.StatusOK, "%d %s, %v", a.status, a.body, a.err)
		})
	}
	if !f.keeper {
		s.eventually(waitTimeout, "the lane is still switching", midSwitch)
		if f.cancel { // the next switch overtakes the abandoned one
			id = s.awaitState(s.start(previous), waitTimeout, gang.Launching).ID
		}
		must(s.t, syscall.Kill(held.pid, syscall.SIGCONT))
	}
	s.requireSuccess(id, attempt)
	if !f.keeper {
		s.requireSameRanks(s.last, ranks)
		for _, lane := range s.leaderView() {
			if !f.cancel && !slices.ContainsFunc(lane.Parked, func(p client.ParkedModel) bool { return gang.ModelName(p.Model) == previous }) {
				s.t.Errorf("%s is not parked: %+v", previous, lane)
			}
		}
	}
}

// requireSuccess compares a gang's video with an undisturbed one, and the leader's view of its lanes with their runners' logs.
func (s *modelSwitches) requireSuccess(id gang.ID, attempt int) {
	s.t.Helper()
	got := s.awaitState(id, waitTimeout, gang.Succeeded)
	s.last = got
	if s.video == "" {
		s.video = got.Artifact.SHA256
	}
	if got.Attempt != attempt || got.Artifact.SHA256 != s.video {
		s.t.Fatalf("attempt %d produced %s, want attempt %d and %s: %+v", got.Attempt, got.Artifact.SHA256, attempt, s.video, got.Attempts)
	}
	model := gang.ModelName(got.Spec.Model)
	s.eventually(waitTimeout, "the leader and the lanes agree", func() string {
		view := s.leaderView()
		for i, m := range got.Members {
			lane := view[m.Lane]
			listed := []string{gang.ModelName(lane.Active)}
			for _, p := range lane.Parked {
				listed = append(listed, gang.ModelName(p.Model))
			}
			active, loaded := s.runnerView(got.EndedAttempt().Allocation(i))
			if lane.Switching || active != model || listed[0] != model || !slices.Equal(slices.Sorted(slices.Values(listed)), loaded) {
				return fmt.Sprintf("after a gang of %s, the runner has %s of %v, and the leader sees %+v", model, active, loaded, lane)
			}
		}
		ranks := len(s.allRanks())
		jobs := s.laneJobs()
		return missingUnless(len(view) == 2 && ranks == switchGPUs && len(jobs) == 4, "%d lanes, %d ranks and the jobs %v", len(view), ranks, jobs)
	})
}

func (s *modelSwitches) leaderView() map[gang.LaneID]client.LaneParking {
	var response struct{ Nodes []client.NodeStatus }
	s.getFromLeader("/v1/cluster", &response)
	view := make(map[gang.LaneID]client.LaneParking)
	for _, n := range response.Nodes {
		for _, lane := range n.Parking {
			view[gang.LaneID(lane.Lane)] = lane
		}
	}
	return view
}

var modelEvent = regexp.MustCompile(`model "(\w+)" (loaded|woken|evicted)|step \d+ of`)

// runnerView returns the model that was active at a lane's latest step, and the sorted models that its ranks hold.
func (s *modelSwitches) runnerView(allocation string) (active string, loaded []string) {
	woken := ""
	copies := make(map[string]int)
	for _, e := range modelEvent.FindAllStringSubmatch(s.run("nomad", "alloc", "logs", "-stderr", allocation), -1) {
		switch e[2] {
		case "loaded":
			copies[e[1]]++
		case "evicted":
			copies[e[1]]--
		case "woken":
			woken = e[1]
		default:
			active = woken
		}
	}
	maps.DeleteFunc(copies, func(_ string, n int) bool { return n == 0 })
	return active, slices.Sorted(maps.Keys(copies))
}

// requireChargedOnce requires each gang's usage to lie between its startup time and its whole lifetime.
func (s *modelSwitches) requireChargedOnce() {
	s.requireLedgerMatches(switchTenant, s.gangs...)
	for _, id := range s.gangs {
		g := s.status(id)
		least := max(1, g.Times.Started-g.Times.Decided)
		most := g.Times.Ended - g.Attempts[0].Decided + 1
		if held := g.GPUMillis / switchGPUs; held < least || held > most {
			s.t.Errorf("%s was charged for %d ms, want %d to %d", id, held, least, most)
		}
	}
}
