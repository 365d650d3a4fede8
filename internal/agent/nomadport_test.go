package agent

import (
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/nomad"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// After a lost stream, the full listing produces the same lane inputs as the stream would have, after the nodes and the jobs.
func TestResync_ReplaysMissedLaneEvents(t *testing.T) {
	const job, reason = "gangd.wan.4cf8a1b2.0l", "Nomad cannot place it: 1 nodes evaluated"
	child := nomad.Child{Job: job + "/dispatch-1-2"}
	placed := child
	placed.Allocation = &nomad.Allocation{ID: "a", Job: job, Child: child.Job, Lane: "0l", ClientStatus: "running", DesiredStatus: "run"}
	blocked := child
	replaced := placed
	blocked.Blocked = reason
	replaced.Blocked = reason

	for name, c := range map[string]struct {
		lane nomad.LaneJob
		// event is the equivalent stream event, or nil if the stream would have reported only the allocation's state.
		event nomad.Event
	}{
		"nothing is dispatched yet":                {nomad.LaneJob{}, nil},
		"the lane runs":                            {nomad.LaneJob{Children: []nomad.Child{placed}}, nil},
		"the lane is blocked":                      {nomad.LaneJob{Children: []nomad.Child{blocked}}, nomad.LaneBlocked{Job: job, Lane: "0l", Reason: reason}},
		"only a replacement allocation is blocked": {nomad.LaneJob{Children: []nomad.Child{replaced}}, nil},
		"the job was stopped":                      {nomad.LaneJob{Gone: true, Children: []nomad.Child{placed}}, nomad.LaneGone{Job: job, Lane: "0l"}},
		"the job was stopped while it was blocked": {nomad.LaneJob{Gone: true, Children: []nomad.Child{blocked}}, nomad.LaneGone{Job: job, Lane: "0l"}},
		"the dispatched job was purged":            {nomad.LaneJob{Gone: true}, nomad.LaneGone{Job: job, Lane: "0l"}},
	} {
		p := &nomadPort{}
		c.lane.Job = job
		c.lane.Lane = "0l"
		all := p.inputs(nomad.Resync{Nodes: []nomad.Node{{ID: "n"}}, Lanes: []nomad.LaneJob{c.lane}})
		if len(all) < 2 {
			t.Errorf("%s: %+v", name, all)
			continue
		}
		nodes, _ := all[0].(msg.NodesListed)
		jobs, _ := all[1].(msg.LaneJobsListed)
		if len(nodes.Nodes) != 1 || len(jobs.Jobs) != 1 || jobs.Jobs[0].Lane != "0l" {
			t.Errorf("%s: first inputs = %+v, want the node list and the job list", name, all[:2])
		}
		var want []msg.Input
		if c.event != nil {
			want = p.inputs(c.event)
		}
		if got := all[2:]; len(got) != len(want) || len(got) > 0 && !reflect.DeepEqual(got, want) {
			t.Errorf("%s: remaining inputs = %+v, want %+v", name, got, want)
		}
	}
}

func TestAllocation_ConvertsItsStatus(t *testing.T) {
	const evict = "evict"
	type flags struct{ ended, failed, ending, stopped, lost, preempted bool }
	for _, c := range []struct {
		client, desired string
		failed          bool
		want            flags
	}{
		{"pending", "run", false, flags{}},
		{"running", "run", false, flags{}},
		{"running", nomad.DesiredStop, false, flags{ending: true}},
		{"unknown", "run", false, flags{}},
		{nomad.ClientComplete, "run", false, flags{ended: true}},
		{nomad.ClientComplete, nomad.DesiredStop, false, flags{ended: true, ending: true, stopped: true}},
		{nomad.ClientFailed, "run", true, flags{ended: true, failed: true}},
		{nomad.ClientFailed, nomad.DesiredStop, true, flags{ended: true, failed: true, ending: true}},
		{nomad.ClientLost, nomad.DesiredStop, false, flags{ended: true, ending: true, lost: true}},
		{"running", evict, false, flags{preempted: true}},
		{nomad.ClientComplete, evict, false, flags{ended: true, preempted: true}},
		{nomad.ClientFailed, evict, true, flags{ended: true, failed: true, preempted: true}},
		{nomad.ClientLost, evict, false, flags{ended: true, lost: true, preempted: true}},
	} {
		a := nomad.Allocation{ID: "a", Job: "j", Lane: "0l", ClientStatus: c.client, DesiredStatus: c.desired, Failed: c.failed, Message: "m"}
		if c.desired == evict {
			a.PreemptedBy = "b"
		}
		got := (&nomadPort{}).inputs(nomad.AllocationChanged{Allocation: a})[0].(msg.LaneJobChanged).Job
		want := msg.LaneJob{
			Job: "j", Lane: "0l", Allocation: "a", Message: "m",
			Ended: c.want.ended, Failed: c.want.failed, Ending: c.want.ending, Stopped: c.want.stopped, Lost: c.want.lost, Preempted: c.want.preempted,
		}
		if got != want {
			t.Errorf("client status %s, desired status %s: wrong lane job %+v", c.client, c.desired, got)
		}
	}
}

func TestResync_ListsTemplatesBeforeNodes(t *testing.T) {
	seen := nomad.TemplateChanged{Name: "wan", Version: 7}
	all := (&nomadPort{}).inputs(nomad.Resync{Templates: []nomad.TemplateChanged{seen}})
	if want := (msg.TemplateSeen{Name: "wan", Version: 7}); all[0] != want || len(all) != 3 {
		t.Errorf("inputs = %+v, want the template first, and then two listings", all)
	}
	if all := (&nomadPort{}).inputs(seen); len(all) != 1 || all[0] != (msg.TemplateSeen{Name: "wan", Version: 7}) {
		t.Errorf("inputs for a changed template = %+v, want one TemplateSeen", all)
	}
}

func TestTemplateError_BlamesOnlyInvalidTemplates(t *testing.T) {
	for _, c := range []struct{ from, is, isNot error }{
		{nomad.ErrNoTemplate, msg.ErrTemplate, msg.ErrTemplateVersion},
		{&nomad.TemplateError{Template: "wan"}, msg.ErrTemplate, msg.ErrTemplateVersion},
		{nomad.ErrTemplateVersion, msg.ErrTemplateVersion, msg.ErrTemplate},
		{errors.New("connection refused"), nil, msg.ErrTemplate},
	} {
		from := fmt.Errorf("open lane 0l: %w", c.from)
		err := templateError(from)
		if c.is != nil && !errors.Is(err, c.is) || errors.Is(err, c.isNot) || !errors.Is(err, c.from) || err.Error() != from.Error() {
			t.Errorf("templateError(%v) = %v, which has the wrong class or message", from, err)
		}
	}
	if templateError(nil) != nil {
		t.Error("templateError(nil) is not nil")
	}
}

func TestResync_KeepsTheOrderOfLanes(t *testing.T) {
	all := (&nomadPort{}).inputs(nomad.Resync{Lanes: []nomad.LaneJob{
		{Lane: "a", Gone: true},
		{Lane: "b", Children: []nomad.Child{{Blocked: "full"}}},
		{Lane: "c", Gone: true},
	}})
	want := []msg.Input{msg.LaneJobRemoved{Lane: "a"}, msg.LaneBlocked{Lane: "b", Reason: "full"}, msg.LaneJobRemoved{Lane: "c"}}
	if !reflect.DeepEqual(all[2:], want) {
		t.Errorf("%+v, want %+v", all[2:], want)
	}
}

func TestNode_ConvertsCPUAndMemory(t *testing.T) {
	n := nomad.Node{ID: "n", CPUMHz: 4700, CoreMHz: 2400, MemoryMiB: 24_000, Foreign: nomad.Foreign{CPUMHz: 950, MemoryMiB: 2080, Devices: map[string]string{"GPU-0": "notebook"}}}
	v := (&nomadPort{}).inputs(nomad.NodeChanged{Node: n})[0].(msg.NodeChanged).Node
	if v.Capacity != (cluster.Resources{CPUMHz: 4700, MemoryMiB: 24_000}) || v.CoreMHz != 2400 || v.Foreign != (cluster.Resources{CPUMHz: 950, MemoryMiB: 2080}) || v.HeldBy["GPU-0"] != "notebook" {
		t.Errorf("node %+v was converted to %+v, with the wrong CPU or memory", n, v)
	}
}

func TestResync_JobListCarriesItsAge(t *testing.T) {
	inputs := (&nomadPort{}).inputs(nomad.Resync{Began: time.Now().Add(-time.Minute)})
	if jobs, _ := inputs[1].(msg.LaneJobsListed); jobs.Age < time.Minute {
		t.Errorf("a list requested a minute ago has the age %s", jobs.Age)
	}
}
