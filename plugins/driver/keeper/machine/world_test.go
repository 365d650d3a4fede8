package machine

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// Every report identifies a process by its own rank number, however many GPUs a process has.
func TestReports_UseProcessRanks(t *testing.T) {
	oom := RankMessage{Message: runner.Failure{Attempt: sea1, Error: runner.Error{Class: "oom", Message: "no room"}}}
	for processes, want := range map[string]string{
		taskconfig.PerGPU: "Gang sea-1 attempt 1 started (member 1, ranks 4-7) for tenant acme in tier production; stage 7; step 7; error 7; rank 7 failed (oom): no room; " +
			"exit 7; rank 7 was killed by SIGKILL",
		taskconfig.PerNode: "Gang sea-1 attempt 1 started (member 1, rank 1) for tenant acme in tier production; stage 1; step 1; error 1; rank 1 failed (oom): no room; " +
			"exit 1; rank 1 was killed by SIGKILL",
	} {
		c := fourGPULane(processes)
		last := c.Ranks() - 1
		oom.Local = last
		var words []string
		for _, end := range []Event{oom, Exited{Local: last, Exit: exitBySIGKILL}} {
			m, _ := dispatchedRun(t, c, runOfMember(1))
			for _, e := range []Event{dispatchedOK, RankMessage{last, runner.Stage{Attempt: sea1, Stage: "denoise"}}, RankMessage{last, runner.Step{Attempt: sea1, I: 1, N: 2}}, end} {
				for _, a := range m.Apply(t0, e) {
					if token := rankIn(a); token != "" && !slices.Contains(words, token) {
						words = append(words, token)
					}
				}
			}
			words = append(words, m.closer.details.reason)
		}
		if got := strings.Join(words, "; "); got != want {
			t.Errorf("processes = %q:\ngot  %s\nwant %s", processes, got, want)
		}
	}
}

// rankIn returns the rank that an action refers to, as text.
func rankIn(a Action) string {
	switch a := a.(type) {
	case EmitTaskEvent:
		return a.Message
	case Report:
		switch r := a.Report.(type) {
		case *linkpb.KeeperReport_Stage:
			return fmt.Sprintf("stage %d", r.Stage.Rank)
		case *linkpb.KeeperReport_Step:
			return fmt.Sprintf("step %d", r.Step.Rank)
		case *linkpb.KeeperReport_Error:
			return fmt.Sprintf("error %d", r.Error.Rank)
		case *linkpb.KeeperReport_RankExit:
			return fmt.Sprintf("exit %d", r.RankExit.Rank)
		}
	}
	return ""
}

// Members whose size differs from this lane's would number their ranks differently, and wait for each other forever.
func TestRun_RefusesAMismatchedWorld(t *testing.T) {
	for name, corrupt := range map[string]func(*linkpb.Run){
		"begins within a member": func(r *linkpb.Run) { r.FirstRank = 2 },
		"ends within a member": func(r *linkpb.Run) {
			r.World = 10
			r.Peers = append(slices.Clone(r.Peers), "c", "c")
		},
		"one peer address per member": func(r *linkpb.Run) { r.Peers = []string{"a", "b"} },
	} {
		r := runOfMember(1)
		corrupt(r)
		if worldMismatch(runOfMember(1), 1, 4) != "" || worldMismatch(r, 1, 4) == "" {
			t.Errorf("%s: the order %v was not refused, or a valid order was", name, r)
		}
	}
}

// dispatchedRun sends a lane the order to run, and returns the run that it dispatches to its ranks.
func dispatchedRun(t *testing.T, c lane.Config, order *linkpb.Run) (*Machine, *linkpb.Run) {
	t.Helper()
	m := New(c, t0)
	m.Apply(t0, admit)
	m.Apply(t0, Prepared{})
	for local := range c.Ranks() {
		m.Apply(t0, RankMessage{local, runner.Ready{ModelDigest: "d"}})
	}
	for _, a := range m.Apply(t0, orderOf(5, order)) {
		if d, ok := a.(Dispatch); ok {
			return m, d.Run
		}
	}
	t.Fatal("the run was not dispatched")
	return nil, nil
}

// runOfMember returns gangd's order to one member of a gang that has 2 members with 4 GPUs each.
func runOfMember(member uint32) *linkpb.Run {
	r := &linkpb.Run{Gang: "sea-1", Attempt: 1, Tenant: "acme", Tier: "production", Member: member, FirstRank: 4 * member, World: 8,
		Peers: []string{"a", "a", "a", "a", "b", "b", "b", "b"}}
	if member > 0 {
		r.MasterAddress = "a"
		r.MasterPort = 29500
	}
	return r
}

func fourGPULane(processes string) lane.Config {
	return lane.Config{
		Lane: "l1", Processes: processes, ReadyTimeout: time.Minute,
		GPUs: []lane.GPU{{Index: 0, UUID: "g0"}, {Index: 1, UUID: "g1"}, {Index: 2, UUID: "g2"}, {Index: 3, UUID: "g3"}},
	}
}
