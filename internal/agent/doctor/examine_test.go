package doctor

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// well is a cluster in which all agrees.
func well() Facts {
	return Facts{
		Version: "1.2", Keys: []string{"gangd_leaf"}, Leads: true,
		Consul: Consul{Leader: "gangd-0"},
		Nomad: Nomad{
			Nodes: []Node{{Name: "n", Ready: true, GPUs: 8, Meta: map[string]string{"gangd_leaf": "l0"}}},
			Jobs:  map[gang.LaneID]string{"a": "gangd.ddim.n.a"},
		},
		Blob:  Blob{URL: "file:///blobs", Checkpoints: []gang.ID{"sea-00000000"}},
		Lanes: []gang.Lane{{ID: "a", State: gang.LaneBusy, Job: "gangd.ddim.n.a"}}, Known: map[gang.LaneID]bool{"a": true},
		Gangs: map[gang.ID]bool{"sea-00000000": true},
		Nodes: []cluster.NodeStatus{{Name: "n", State: cluster.NodeReady, Plugin: "1.2", ClockAheadMillis: 300, GPUs: []cluster.GPUStatus{{Healthy: true}}}},
	}
}

func TestWhatIsFound(t *testing.T) {
	broken := errors.New("connection refused")
	for want, spoil := range map[string]func(f *Facts){
		"":                               func(*Facts) {},
		"consul: connection refused":     func(f *Facts) { f.Consul.Err = broken },
		"consul: no agent can lead: 403": func(f *Facts) { f.Consul.Leading = errors.New("403") },
		"consul: no agent leads":         func(f *Facts) { f.Consul.Leader = "" },
		"consul: gangd-0 holds the lock of the leader, and":  func(f *Facts) { f.Consul.Idle = true },
		"gangd-2: Consul hears nothing of this agent":        func(f *Facts) { f.Consul.Silent = []string{"gangd-2"} },
		"consul: the record gangs/x is damaged: it is empty": func(f *Facts) { f.Consul.Damaged = []Damage{{"gangs/x", "it is empty", "delete it"}} },
		"nomad: connection refused":                          func(f *Facts) { f.Nomad = Nomad{Err: broken} },
		"nomad: Nomad lets batch jobs preempt":               func(f *Facts) { f.Nomad.Warnings = []string{"Nomad lets batch jobs preempt: run `it`"} },
		"nomad: gangs wait for template ddim":                func(f *Facts) { f.Nomad.Templates = map[string]error{"ddim": errors.New("Nomad has no job")} },
		"nomad: users may ask for model wan, which cannot r": func(f *Facts) { f.Nomad.Models = map[string]error{"wan": errors.New("Nomad has no job")} },
		"nomad: there is no node":                            func(f *Facts) { f.Nomad.Nodes = nil },
		"n: the task driver gang does not work: absent":      func(f *Facts) { f.Nomad.Nodes[0].Driver = "absent" },
		"n: Nomad sees no GPU":                               func(f *Facts) { f.Nomad.Nodes[0].GPUs = 0 },
		"n: it does not say where it stands: gangd_leaf":     func(f *Facts) { f.Nomad.Nodes[0].Meta = nil },
		"nomad: job gangd.ddim.n.b is of a lane that does":   func(f *Facts) { f.Nomad.Jobs["b"] = "gangd.ddim.n.b" },
		"nomad: the job gangd.ddim.n.a of a lane that is bu": func(f *Facts) { delete(f.Nomad.Jobs, "a") },
		"blob: gangd cannot write to file:///blobs":          func(f *Facts) { f.Blob.Err = broken },
		"blob: the result of gang sea-00000000 is not there": func(f *Facts) { f.Blob.Missing = map[gang.ID]string{"sea-00000000": "artifacts/x"} },
		"blob: checkpoints of gang old-00000000 lie there":   func(f *Facts) { f.Blob.Checkpoints = append(f.Blob.Checkpoints, "old-00000000") },
		"n: it is unknown: its driver":                       func(f *Facts) { f.Nodes[0].State, f.Nodes[0].Why = cluster.NodeUnknown, "its driver" },
		"n: it is down: Nomad calls it down":                 func(f *Facts) { f.Nodes[0].State, f.Nodes[0].Why = cluster.NodeDown, "Nomad calls it down" },
		"n: its plugins are of version 1.1, and gangd of 1.": func(f *Facts) { f.Nodes[0].Plugin = "1.1" },
		"gangd-1: its clock is 1h0m0s ahead of gangd's": func(f *Facts) {
			f.Consul.ClocksAhead = map[string]time.Duration{"gangd-1": time.Hour, "gangd-2": time.Second}
		},
		"n: its clock is 1m0s behind":   func(f *Facts) { f.Nodes[0].ClockAheadMillis = -60_000 },
		"n: GPU 0 is out of order: ECC": func(f *Facts) { f.Nodes[0].GPUs[0] = cluster.GPUStatus{Reason: "ECC"} },
	} {
		f := well()
		spoil(&f)
		got := Examine(f)
		is := func(one Finding) bool { return strings.HasPrefix(one.Where+": "+one.Problem, want) && one.Do != "" }
		if want == "" && len(got) == 0 || want != "" && len(got) == 1 && is(got[0]) {
			continue
		}
		t.Errorf("%s: found %+v", want, got)
	}
}

// The leader has set a gang aside, since its record was damaged: who puts that right wants
// its checkpoints.
func TestCheckpointsOfAGangThatWasSetAsideStay(t *testing.T) {
	for name, consul := range map[string]Consul{
		"its record is there":      {Leader: "gangd-0", Gangs: map[gang.ID]bool{"torn-00000000": true}},
		"nobody knows the records": {Err: errors.New("connection refused")},
	} {
		f := well()
		f.Consul, f.Blob.Checkpoints = consul, []gang.ID{"torn-00000000"}
		if got := Examine(f); slices.ContainsFunc(got, func(one Finding) bool { return one.Checkpoints != "" }) {
			t.Errorf("%s: found %+v", name, got)
		}
	}
}

// Without a leader nobody knows what is stray.
func TestNothingIsCalledStrayWithoutALeader(t *testing.T) {
	f := well()
	f.Leads, f.Known, f.Gangs, f.Lanes = false, nil, nil, nil
	if got := Examine(f); slices.ContainsFunc(got, func(one Finding) bool { return one.Job != "" || one.Checkpoints != "" }) {
		t.Errorf("found %+v", got)
	}
}
