package coordinator

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/coordinator/failure"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/feasibility"
)

// setDatacenters puts the first nodes into the named datacenters, one name for each. It also gives each of them 1000
// MiB of memory, and eight H100s in Nomad's device list.
func (w *world) setDatacenters(names ...string) {
	for i, name := range names {
		v := w.nodeView(i, 2)
		v.Capacity.MemoryMiB = 1000
		v.Properties = &feasibility.Node{ID: v.ID, Datacenter: name, Devices: []feasibility.Device{{Name: "nvidia/gpu/H100", Count: 8}}}
		w.send(msg.NodeChanged{Node: v})
	}
}

func onlyDatacenter(name string) feasibility.Requirements {
	return feasibility.Requirements{Datacenters: []string{name}}
}

func (w *world) reportsCondition(text string) bool {
	return strings.Contains(fmt.Sprint(w.core.View().Conditions()), text)
}

func TestTemplateConstraints_GangWaitsUntilANodeMatches(t *testing.T) {
	for name, repair := range map[string]func(*world){
		"the node changes": func(w *world) { w.setDatacenters("a", "b", "z") },
		"the template changes": func(w *world) {
			w.send(msg.TemplatePlacement{Name: "ddim", Version: 3, Requirements: onlyDatacenter("c")})
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := readyWorld(t, 1, 3, 2)
			w.setDatacenters("a", "b", "c")
			w.send(msg.TemplatePlacement{Name: "ddim", Version: 2, Requirements: onlyDatacenter("z")})
			w.send(msg.TemplatePlacement{Name: "ddim", Version: 1}) // an older version, which must be ignored
			id := w.submit(simSpec(8, 8))
			code, why, _, _ := w.core.engine.Explainer(w.now).Explain(id)
			if code != client.WaitConstraint || !strings.Contains(why, `datacenters = ["z"]`) || !w.reportsCondition("0 of 3 nodes") {
				t.Fatalf("the gang waits with code %q: %s; conditions: %v; want a wait for the datacenter, which 0 of 3 nodes meet", code, why, w.core.View().Conditions())
			}
			repair(w)
			if m := w.core.gangs.Get(id).Members(); len(m) != 1 || m[0].Node != "node-2" || w.reportsCondition("ddim") {
				t.Fatalf("the gang was placed on %v; conditions: %v; want node-2 and no condition", m, w.core.View().Conditions())
			}
		})
	}
}

func TestTemplateConstraints_DetermineMemberSize(t *testing.T) {
	w := readyWorld(t, 1, 2, 2)
	w.nodes = append(w.nodes, &simNode{id: "node-2", uuids: []string{"GPU-a", "GPU-b"}})
	w.setDatacenters("a", "a", "small")
	spec := simSpec(8, 0)
	w.must(w.core.admission.applyTemplate(&spec, msg.Template{Version: 1, Requirements: new(onlyDatacenter("small"))}))
	if spec.GPUsPerNode != 2 {
		t.Errorf("gpus_per_node is %d, want 2", spec.GPUsPerNode)
	}
}

func TestLanePlacementFailure_ExcludesNoNodeAndSpendsNoRetry(t *testing.T) {
	for name, input := range map[string]func(gang.LaneID) msg.Input{
		"the node does not match the template": func(l gang.LaneID) msg.Input { return msg.LaneBlocked{Lane: l, Reason: "disk", Mismatch: true} },
		"wrong GPUs": func(l gang.LaneID) msg.Input {
			return msg.LaneJobChanged{Job: msg.LaneJob{Lane: l, Allocation: "a", Ended: true, Failed: true, WrongGPUs: true}}
		},
	} {
		w := readyWorld(t, 1, 1, 2)
		g := w.core.gangs.Get(w.submit(simSpec(8, 8)))
		w.send(input(g.Members()[0].Lane))
		w.tickFor(blockedLaneTimeout + time.Second)
		if state := w.core.View().Nodes()[0].State; state != client.NodeReady || g.Failures() != 0 || len(g.AvoidedNodes()) != 1 {
			t.Errorf("%s: the node is %s, and the gang is %+v; want a ready node, no failures and one avoided node", name, state, g.Record())
		}
	}
}

func TestUnreadableVariable_FailsTheGangEarly(t *testing.T) {
	w := readyWorld(t, 1, 1, 2)
	g := w.core.gangs.Get(w.submit(simSpec(8, 8)))
	w.send(msg.LaneJobChanged{Job: msg.LaneJob{Lane: g.Members()[0].Lane, Allocation: "a", MissingVariable: "nomad/jobs/ddim"}})
	w.tickFor(variableGrace / 2)
	if g.State() != gang.Launching {
		t.Fatalf("a slow read made the gang %s", g.State())
	}
	w.tickFor(variableGrace)
	if !strings.Contains(g.Why(), variableRemedy) || !w.reportsCondition("nomad/jobs/ddim") {
		t.Fatalf("the gang is %s: %s", g.State(), g.Why())
	}
	next := w.submit(simSpec(8, 8))
	w.until(2, "the next gang's success", func() bool { return w.state(next) == gang.Succeeded })
	if g.State() != gang.Failed || w.reportsCondition("nomad/jobs/ddim") {
		t.Errorf("the first gang is %s; conditions: %v; want it failed, and no condition about the variable", g.State(), w.core.View().Conditions())
	}
}

func TestIdleLanes_CloseOnlyAsNeededForABlockedNomadJob(t *testing.T) {
	gpus := func(n int) []feasibility.Device { return []feasibility.Device{{Name: "nvidia/gpu", Count: n}} }
	for name, tc := range map[string]struct {
		group     msg.BlockedGroup
		idleLanes int // how many of the four idle lanes stay open; each of the two nodes starts with two
	}{
		"two GPUs":         {msg.BlockedGroup{Count: 1, Devices: gpus(2)}, 3},
		"six GPUs":         {msg.BlockedGroup{Count: 1, Devices: gpus(6)}, 2},
		"two allocations":  {msg.BlockedGroup{Count: 2, Devices: gpus(6)}, 0},
		"memory":           {msg.BlockedGroup{Count: 1, Need: gang.Need{MemoryMiB: 500}}, 3},
		"fits already":     {msg.BlockedGroup{Count: 1, Need: gang.Need{MemoryMiB: 100}}, 4},
		"never fits":       {msg.BlockedGroup{Count: 1, Devices: gpus(9)}, 4},
		"other datacenter": {msg.BlockedGroup{Count: 1, Devices: gpus(2), Requirements: onlyDatacenter("z")}, 4},
	} {
		w := readyWorld(t, 1, 2, 2)
		w.laneIdle = time.Hour
		w.restart(2)
		w.until(2, "the leader schedules", w.core.step.Deciding)
		idleLanes := func() (n int) {
			for _, l := range w.core.lanes.All() {
				if l.State() == gang.LaneIdle && l.Gang() == "" {
					n++
				}
			}
			return n
		}
		for range 4 {
			w.submit(simSpec(4, 4))
		}
		w.until(2, "four idle lanes", func() bool { return idleLanes() == 4 })
		w.setDatacenters("a", "b")
		w.send(msg.TemplatePlacement{Name: "ddim", Version: 1, Need: gang.Need{MemoryMiB: 400}})
		w.send(msg.JobsBlocked{Groups: []msg.BlockedGroup{tc.group}})
		if reported := w.reportsCondition("blocked by idle lanes"); reported != (tc.idleLanes < 4) {
			t.Errorf("%s: reported as blocked by idle lanes: %t", name, reported)
		}
		for range 6 { // the job stays blocked
			w.tickFor(yieldInterval / 2)
		}
		if w.reportsCondition("blocked by idle lanes") {
			t.Errorf("%s: still reported after the lanes have closed", name)
		}
		if idleLanes() != tc.idleLanes {
			t.Errorf("%s: %d lanes are left, want %d", name, idleLanes(), tc.idleLanes)
		}
	}
}

func TestLaneOpened_DeniedVolume(t *testing.T) {
	for err, want := range map[error]failure.Kind{msg.ErrGangDenied: failure.Fatal, msg.ErrTemplateDenied: failure.TemplateUnavailable} {
		w := readyWorld(t, 1, 1, 2)
		g := w.core.gangs.Get(w.submit(simSpec(8, 8)))
		w.send(msg.LaneOpened{Lane: g.Members()[0].Lane, Err: err})
		if g.Failure() != want || (len(w.core.templates.Conditions()) > 0) != (want != failure.Fatal) {
			t.Errorf("%v: the failure is %q, with the template conditions %v; want a condition only if the template was denied", err, g.Failure(), w.core.templates.Conditions())
		}
	}
}

// After a reboot, Nomad can count a GPU as used by an allocation that no longer runs.
func TestBlockedLane_RetriesOnOtherGPUsOfTheNode(t *testing.T) {
	w := readyWorld(t, 1, 1, 2)
	g := w.core.gangs.Get(w.submit(simSpec(1, 1)))
	first := g.Members()[0]
	w.send(msg.LaneBlocked{Lane: first.Lane, Reason: "devices: no devices match request"})
	w.tickFor(blockedLaneTimeout + time.Second)
	w.until(2, "the next attempt", func() bool { return g.Attempt() == 2 })
	if next := g.Members()[0]; next.GPUs[0] == first.GPUs[0] {
		t.Errorf("the gang is on GPU %v again", next.GPUs)
	}
}
