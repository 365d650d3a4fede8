package nomad

import (
	"strings"
	"testing"

	"github.com/hashicorp/nomad/api"
)

// enablePreemption lets batch jobs preempt until the end of the test.
func enablePreemption(t *testing.T, c *Client) {
	t.Helper()
	configureScheduler(t, c)(api.SchedulerConfiguration{PreemptionConfig: api.PreemptionConfig{BatchSchedulerEnabled: true}})
}

// startLane opens a lane on one GPU from a template with the given priority, and waits until it runs.
func startLane(t *testing.T, c *Client, name string, priority int) OpenedLane {
	t.Helper()
	job := newTemplate(name, "exec sleep 600")
	job.Priority = new(priority)
	register(t, c, job)
	opened := openLane(t, c, LaneRequest{Lane: "lane0held", Template: name, Node: onlyNode(t, c).ID, UUIDs: gpus[:1]})
	eventually(t, "the lane runs", func() bool {
		l := findLane(t, c, opened.Job)
		return len(l.Children) == 1 && l.Children[0].Allocation != nil && l.Children[0].Allocation.ClientStatus == api.AllocClientStatusRunning
	})
	return opened
}

// Only gangd decides which gang preempts which.
func TestLanes_DoNotPreemptEachOther(t *testing.T) {
	c := openClient(t, nomadAgent(t))
	enablePreemption(t, c)
	w := startWatch(t, c)
	awaitEvent(w, "resync", func(Resync) bool { return true })
	running := startLane(t, c, "low", 10)

	job := newTemplate("high", "exec sleep 600")
	job.Priority = new(90)
	register(t, c, job)
	waiting := openLane(t, c, LaneRequest{Lane: "lane1wants", Template: "high", Node: onlyNode(t, c).ID, UUIDs: gpus[:1]})
	awaitEvent(w, "blocked lane", func(e LaneBlocked) bool { return e.Job == waiting.Job })
	if a := findLane(t, c, running.Job).Children[0].Allocation; a.DesiredStatus != api.AllocDesiredStatusRun || a.ClientStatus != api.AllocClientStatusRunning {
		t.Errorf("the first lane has allocation %+v, want it still running", a)
	}
}

// An operator's higher-priority job preempts a lane, and the lane's allocation names the preemptor.
func TestWatch_ReportsPreemptionByOrdinaryJob(t *testing.T) {
	c := openClient(t, nomadAgent(t))
	enablePreemption(t, c)
	w := startWatch(t, c)
	awaitEvent(w, "resync", func(Resync) bool { return true })
	running := startLane(t, c, "ordinary", 90)

	urgent := newTemplate("urgent", "exec sleep 600")
	urgent.ParameterizedJob = nil
	urgent.Priority = new(lanePriority + preemptionPriorityGap)
	urgent.TaskGroups[0].Tasks[0].Resources.Devices = []*api.RequestedDevice{{Name: deviceGroup + gpus[0], Count: new(uint64(1))}}
	register(t, c, urgent)

	evicted := awaitEvent(w, "eviction", func(e AllocationChanged) bool { return e.Job == running.Job && e.PreemptedBy != "" })
	// Nomad publishes a transaction's events just before its changes become readable.
	var preemptor *api.Allocation
	eventually(t, "the preempting allocation can be read", func() bool {
		var err error
		preemptor, _, err = c.api.Allocations().Info(evicted.PreemptedBy, nil)
		return err == nil
	})
	if preemptor.JobID != "urgent" {
		t.Fatalf("the lane is preempted by %+v, want job urgent", preemptor)
	}
	ended := awaitEvent(w, "end of the allocation", func(e AllocationChanged) bool { return e.Job == running.Job && e.Ended() })
	if ended.PreemptedBy != preemptor.ID || ended.DesiredStatus == DesiredStop || !strings.Contains(ended.Message, preemptor.ID) {
		t.Errorf("the allocation ended as %+v, want it to name its preemptor", ended)
	}
	if a := findLane(t, c, running.Job).Children[0].Allocation; a.PreemptedBy != preemptor.ID || a.Message != ended.Message {
		t.Errorf("the listed allocation is %+v, want the same preemptor and message as in the event", a)
	}
}
