package doctor

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// healthyFacts returns the facts of a healthy, consistent cluster.
func healthyFacts() Facts {
	return Facts{
		Version: "1.2", Agent: "gangd-0", TopologyKeys: []string{"gangd_leaf"}, IsLeader: true,
		Consul: Consul{Leader: "gangd-0"},
		Nomad: Nomad{
			Nodes: []Node{{Name: "n", Ready: true, GPUs: 8, Meta: map[string]string{"gangd_leaf": "l0"}}},
			Jobs:  map[gang.LaneID]string{"a": "gangd.ddim.n.a"},
		},
		Blob:  Blob{URL: "file:///blobs"},
		Lanes: []gang.Lane{{ID: "a", State: gang.LaneBusy, Job: "gangd.ddim.n.a"}}, KnownLanes: map[gang.LaneID]bool{"a": true},
		Nodes: []client.NodeStatus{{Name: "n", State: client.NodeReady, Plugin: "1.2", ClockAheadMillis: 300, GPUs: []client.GPUStatus{{Healthy: true}}}},
	}
}

func TestExamine_ReportsEachProblem(t *testing.T) {
	broken := errors.New("connection refused")
	for want, mutate := range map[string]func(f *Facts){
		"": func(*Facts) {},
		"consul: gangd-0 cannot use Consul: connection refused": func(f *Facts) { f.Consul.Err = broken },
		"consul: leader election is unavailable: 403":           func(f *Facts) { f.Consul.ElectionErr = errors.New("403") },
		"consul: the catalog reserves the node name host-1":     func(f *Facts) { f.Consul.StaleNodes = []string{"host-1"} },
		"consul: no leader":                              func(f *Facts) { f.Consul.Leader = "" },
		"consul: gangd-0 holds the leader lock":          func(f *Facts) { f.Consul.LeaderIdle = true },
		"gangd-2: the agent's Consul health check":       func(f *Facts) { f.Consul.Agents = []Agent{{Name: "gangd-2", CheckFailing: true}} },
		"consul: record gangs/x is corrupt: it is empty": func(f *Facts) { f.Consul.Damaged = []Damage{{"gangs/x", "it is empty", "delete it"}} },
		"nomad: connection refused":                      func(f *Facts) { f.Nomad = Nomad{Err: broken} },
		"nomad: Nomad lets batch jobs preempt":           func(f *Facts) { f.Nomad.Warnings = []string{"Nomad lets batch jobs preempt: run `it`"} },
		"nomad: gangs are waiting for template ddim":     func(f *Facts) { f.Nomad.Templates = map[string]error{"ddim": errors.New("Nomad has no job")} },
		"nomad: model wan":                               func(f *Facts) { f.Nomad.Models = map[string]error{"wan": errors.New("Nomad has no job")} },
		"nomad: no nodes":                                func(f *Facts) { f.Nomad.Nodes = nil },
		"n: the gang task driver is unavailable: absent": func(f *Facts) { f.Nomad.Nodes[0].DriverProblem = "absent" },
		"n: Nomad reports no GPU":                        func(f *Facts) { f.Nomad.Nodes[0].GPUs = 0 },
		"n: incomplete topology metadata: gangd_leaf":    func(f *Facts) { f.Nomad.Nodes[0].Meta = nil },
		"nomad: job gangd.ddim.n.b":                      func(f *Facts) { f.Nomad.Jobs["b"] = "gangd.ddim.n.b" },
		"nomad: job gangd.ddim.n.a is missing":           func(f *Facts) { delete(f.Nomad.Jobs, "a") },
		"blob: gangd cannot write":                       func(f *Facts) { f.Blob.Err = broken },
		"blob: the result of gang sea-00000000":          func(f *Facts) { f.Blob.Missing = map[gang.ID]string{"sea-00000000": "artifacts/x"} },
		"n: node is unknown: its driver": func(f *Facts) {
			f.Nodes[0].State = client.NodeUnknown
			f.Nodes[0].Why = "its driver"
		},
		"n: node is down: Nomad calls it down": func(f *Facts) {
			f.Nodes[0].State = client.NodeDown
			f.Nodes[0].Why = "Nomad calls it down"
		},
		"n: plugin version 1.1": func(f *Facts) { f.Nodes[0].Plugin = "1.1" },
		"gangd-1: its clock is 1h0m0s ahead of gangd's": func(f *Facts) {
			f.Consul.Agents = []Agent{{Name: "gangd-1", Health: Health{ClockAhead: time.Hour}}, {Name: "gangd-2", Health: Health{ClockAhead: time.Second}}}
		},
		"gangd-1: the agent is healthy in Consul's catalog, but does not answer": func(f *Facts) {
			f.Consul.Agents = []Agent{{Name: "gangd-1", ShouldRespond: true, Health: Health{Err: broken}}, {Name: "stopped", Health: Health{Err: broken}}}
		},
		"n: its clock is 1m0s behind": func(f *Facts) { f.Nodes[0].ClockAheadMillis = -60_000 },
		"n: GPU 0 is unhealthy: ECC":  func(f *Facts) { f.Nodes[0].GPUs[0] = client.GPUStatus{Reason: "ECC"} },
	} {
		f := healthyFacts()
		mutate(&f)
		got := Examine(f)
		matches := func(one client.Finding) bool {
			return strings.HasPrefix(one.Where+": "+one.Problem, want) && one.Advice != ""
		}
		if want == "" && len(got) == 0 || want != "" && len(got) == 1 && matches(got[0]) {
			continue
		}
		t.Errorf("want only the finding %s, got %+v", want, got)
	}
}

// Only the leader knows which jobs are strays.
func TestExamine_ReportsNoStraysWithoutALeader(t *testing.T) {
	f := healthyFacts()
	f.IsLeader = false
	f.KnownLanes = nil
	f.Lanes = nil
	if got := Examine(f); slices.ContainsFunc(got, func(one client.Finding) bool { return one.Job != "" }) {
		t.Errorf("findings = %+v, want none about a job", got)
	}
}
