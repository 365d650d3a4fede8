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

// runningLane opens a lane on one GPU from a template with the given priority, and waits until it runs.
func runningLane(t *testing.T, c *Client, name string, priority int) OpenedLane {
	t.Helper()
	job := template(name, "exec sleep 600")
	job.Priority = new(priority)
	register(t, c, job)
	opened := openLane(t, c, LaneRequest{Lane: "lane0held", Template: name, Node: onlyNode(t, c).ID, UUIDs: gpus[:1]})
	eventually(t, "the lane runs", func() bool {
		l := lane(t, c, opened.Job)
		return len(l.Children) == 1 && l.Children[0].Allocation != nil && l.Children[0].Allocation.ClientStatus == api.AllocClientStatusRunning
	})
	return opened
}

// Only gangd decides which gang preempts which.
func TestLanesDoNotPreemptEachOther(t *testing.T) {
	c := open(t, nomadAgent(t))
	enablePreemption(t, c)
	w := watch(t, c)
	until(w, "resync", func(Resync) bool { return true })
	held := runningLane(t, c, "low", 10)

	job := template("high", "exec sleep 600")
	job.Priority = new(90)
	register(t, c, job)
	wants := openLane(t, c, LaneRequest{Lane: "lane1wants", Template: "high", Node: onlyNode(t, c).ID, UUIDs: gpus[:1]})
	until(w, "block", func(e LaneBlocked) bool { return e.Job == wants.Job })
	if a := lane(t, c, held.Job).Children[0].Allocation; a.DesiredStatus != api.AllocDesiredStatusRun || a.ClientStatus != api.AllocClientStatusRunning {
		t.Errorf("the lane that ran: %+v", a)
	}
}

// An operator's higher-priority job preempts a lane, and the lane's allocation names the preemptor.
func TestWatch_ReportsPreemptionByOrdinaryJob(t *testing.T) {
	c := open(t, nomadAgent(t))
	enablePreemption(t, c)
	w := watch(t, c)
	until(w, "resync", func(Resync) bool { return true })
	held := runningLane(t, c, "ordinary", 90)

	urgent := template("urgent", "exec sleep 600")
	urgent.ParameterizedJob = nil
	urgent.Priority = new(lanePriority + preemptionStep)
	urgent.TaskGroups[0].Tasks[0].Resources.Devices = []*api.RequestedDevice{{Name: deviceGroup + gpus[0], Count: new(uint64(1))}}
	register(t, c, urgent)

	evicted := until(w, "eviction", func(e AllocationChanged) bool { return e.Job == held.Job && e.PreemptedBy != "" })
	// Nomad publishes a transaction's events just before its changes become readable.
	var by *api.Allocation
	eventually(t, "the allocation that preempts it can be read", func() bool {
		var err error
		by, _, err = c.api.Allocations().Info(evicted.PreemptedBy, nil)
		return err == nil
	})
	if by.JobID != "urgent" {
		t.Fatalf("it is preempted by %+v", by)
	}
	ended := until(w, "end", func(e AllocationChanged) bool { return e.Job == held.Job && e.Ended() })
	if ended.PreemptedBy != by.ID || ended.DesiredStatus == DesiredStop || !strings.Contains(ended.Message, by.ID) {
		t.Errorf("ended as %+v", ended)
	}
	if a := lane(t, c, held.Job).Children[0].Allocation; a.PreemptedBy != by.ID || a.Message != ended.Message {
		t.Errorf("the list says %+v", a)
	}
}
